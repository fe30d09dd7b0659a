/**
 * Cilium serves Services instead of kube-proxy, on a cluster that has moved to Cilium. Both serve them for a while: Cilium takes
 * over wave by wave, and only then does K3s restart without kube-proxy, node by node. kube-proxy's rules go last.
 */

import { agentsEverywhere } from '../src/cluster/cilium/agent-checks.ts'
import { safeWithoutKubeProxy } from '../src/cluster/cilium/known-faults.ts'
import { releaseChangeable } from '../src/cluster/cilium/release-checks.ts'
import { oneDatastore } from '../src/cluster/datastore/checks.ts'
import { backUpDatastore } from '../src/cluster/datastore/steps.ts'
import type { Facts } from '../src/cluster/facts/facts.ts'
import { cgroupV2, kernelVersion } from '../src/cluster/host/kernel-checks.ts'
import { containersSurviveStop, dataDirDefault, kubeProxyMode } from '../src/cluster/k3s/checks.ts'
import {
  agentFlags,
  flagsEditable,
  flagsInForce,
  flagsSupported,
  serverFlagsAgree,
} from '../src/cluster/k3s/flag-checks.ts'
import { withoutKubeProxy } from '../src/cluster/k3s/service-flags.ts'
import {
  apiWithoutServices,
  firewalldLetsCiliumServe,
  servicesSafe,
  stickyServices,
} from '../src/cluster/kube-proxy/checks.ts'
import { clientsServed, isReplaced, replacementPhases } from '../src/cluster/kube-proxy/steps.ts'
import { nfsThroughServices, webhooksReachable } from '../src/cluster/pods/checks.ts'
import { resumeJobs, suspendJobs } from '../src/cluster/pods/steps.ts'
import { nodePortsSame } from '../src/cluster/policies/checks.ts'
import { backup } from '../src/cluster/steps/backups.ts'
import { type Gate, type NoParams, noParams, phase, preflightGate } from '../src/cluster/steps/step.ts'
import type { World } from '../src/cluster/steps/world.ts'
import type { Runbook } from '../src/engine/model.ts'
import { verified } from '../src/evidence/diagnosis/verification.ts'
import { recordAfter, recordBefore, startProbing, stopProbing } from '../src/evidence/outages/steps.ts'
import type { Inventory } from '../src/inventory/schema.ts'
import { apiPaths, clusterWhole, inventoryAgrees, nobodyInterferes } from './checks.ts'

const name = 'kube-proxy-replacement'

function checks(inventory: Inventory): Gate[] {
  return [
    inventoryAgrees(inventory, 'A node that the inventory lacks would lose its Services.'),
    clusterWhole,
    preflightGate(
      'k3s-as-expected',
      'K3s is set up as this runbook expects',
      'The run edits the file that wins for each flag.',
      ['unit', 'k3s', 'etcd', 'kube', 'network'],
      (facts) => [
        ...oneDatastore(facts),
        ...dataDirDefault(facts),
        ...containersSurviveStop(facts),
        ...flagsSupported(facts, inventory.k3s.harmlessFlags),
        ...flagsEditable(facts, () => withoutKubeProxy),
        ...kubeProxyMode(facts),
        ...serverFlagsAgree(facts),
        ...flagsInForce(facts),
        ...agentFlags(facts),
      ],
    ),
    preflightGate(
      'release-fits',
      "Cilium's release can be changed, and its agents need no kube-proxy",
      'An agent that finds no API never starts, and its node has no Services.',
      ['kube', 'operator', 'k3s', ...apiPaths(inventory)],
      (facts) => [
        ...releaseChangeable(facts, inventory.cilium),
        ...agentsEverywhere(facts),
        ...servicesSafe(facts),
        ...safeWithoutKubeProxy(facts, inventory.cilium),
        ...apiWithoutServices(facts, inventory),
      ],
    ),
    preflightGate(
      'kernels-fit',
      'The nodes have what Cilium needs for Services',
      'Cilium translates addresses when a program connects.',
      ['kernel', 'host', 'firewall'],
      (facts) => [...kernelVersion(facts, inventory), ...cgroupV2(facts), ...firewalldLetsCiliumServe(facts)],
    ),
    nobodyInterferes,
    preflightGate(
      'pods-unharmed',
      'Pods and their clients bear the change',
      'No pod restarts, but what kube-proxy remembers of clients is lost.',
      ['obstacles', 'kube'],
      (facts) => [
        ...webhooksReachable(facts),
        ...nfsThroughServices(facts),
        ...stickyServices(facts),
        ...nodePortsSame(facts),
      ],
    ),
  ]
}

export function kubeProxyReplacement(inventory: Inventory): Runbook<Facts, World, NoParams> {
  return {
    name,
    description: 'Let Cilium serve Services, and switch kube-proxy off',
    parseParams: noParams(name),
    finished: (facts) => isReplaced(inventory, facts),
    phases: (_params, facts) => [
      phase('checks', 'Checks', checks(inventory)),
      phase('evidence', 'Evidence before', [recordBefore]),
      phase('safety', 'Safety', [backup, ...backUpDatastore(inventory), startProbing]),
      phase('quiet', 'Quiet', [suspendJobs]),
      ...replacementPhases(inventory, facts),
      phase('validate', 'Validate', [
        resumeJobs,
        stopProbing,
        recordAfter,
        clientsServed,
        verified(inventory, 'warns'),
      ]),
    ],
  }
}
