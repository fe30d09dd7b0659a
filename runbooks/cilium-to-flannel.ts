/**
 * Moves a cluster that runs Cilium to flannel and kube-router, whoever installed Cilium. After a run of this tool,
 * `migrate rollback` is better: it has the files as they were.
 *
 * K3s is stopped in between: flannel can't start while Cilium's tunnel holds its port (docs/facts/cilium.md#tunnel-port), and programs
 * that Cilium left would still translate Services to pods that are gone.
 */

import { ciliumRemovable } from '../src/cluster/cilium/release-checks.ts'
import { routedByTunnel } from '../src/cluster/cilium/routing-checks.ts'
import {
  everyPodOnFlannel,
  recreatePodsOnFlannel,
  removeCiliumLeftovers,
  uninstallCilium,
} from '../src/cluster/cilium/to-flannel-steps.ts'
import { datastoreReady, oneDatastore } from '../src/cluster/datastore/checks.ts'
import { backUpDatastore } from '../src/cluster/datastore/steps.ts'
import type { Facts } from '../src/cluster/facts/facts.ts'
import { flannelOn } from '../src/cluster/flannel/flags.ts'
import { containerdOwn, containersSurviveStop, dataDirDefault } from '../src/cluster/k3s/checks.ts'
import { clusterHealthy } from '../src/cluster/k3s/cluster-health.ts'
import { agentFlags, flagsEditable, flagsInForce, serverFlagsAgree } from '../src/cluster/k3s/flag-checks.ts'
import {
  nodesAlive,
  serversSettled,
  setFlags,
  startAgents,
  startServers,
  stopAgents,
  stopServers,
} from '../src/cluster/k3s/steps.ts'
import { serveServices } from '../src/cluster/kube-proxy/stale-refusals.ts'
import {
  budgetsAllow,
  podsEndSoon,
  podsStartAgain,
  volumesSafe,
  webhooksReachable,
} from '../src/cluster/pods/checks.ts'
import { resumeJobs, suspendJobs } from '../src/cluster/pods/steps.ts'
import { backup } from '../src/cluster/steps/backups.ts'
import { type Gate, isDone, type NoParams, noParams, phase, preflightGate } from '../src/cluster/steps/step.ts'
import type { World } from '../src/cluster/steps/world.ts'
import type { Runbook } from '../src/engine/model.ts'
import { verified } from '../src/evidence/diagnosis/verification.ts'
import { recordAfter, recordBefore, startProbing, stopProbing } from '../src/evidence/outages/steps.ts'
import type { Inventory } from '../src/inventory/schema.ts'
import { inventoryAgrees, nobodyInterferes, rulesUnderstood } from './checks.ts'

function checks(inventory: Inventory): Gate[] {
  return [
    inventoryAgrees(inventory, 'A node left out would keep Cilium.'),
    preflightGate(
      'control-plane-whole',
      'The control plane is whole, and every node sends heartbeats',
      'Servers are stopped and started. Nodes need not be Ready: Cilium may be their problem.',
      ['etcd', 'kube'],
      (facts) => [...clusterHealthy(facts, false), ...datastoreReady(facts)],
    ),
    preflightGate(
      'k3s-as-expected',
      'K3s is set up as this runbook expects',
      'The run edits the file that wins for each flag.',
      ['unit', 'k3s', 'etcd', 'kube'],
      (facts) => [
        ...oneDatastore(facts),
        ...dataDirDefault(facts),
        ...containersSurviveStop(facts),
        ...flagsEditable(facts, (server) => flannelOn.wanted(facts, server)),
        ...serverFlagsAgree(facts),
        ...flagsInForce(facts),
        ...agentFlags(facts),
        ...containerdOwn(facts),
      ],
    ),
    preflightGate(
      'cilium-removable',
      'Cilium can be uninstalled',
      'Only what installed Cilium can uninstall it.',
      ['kube', 'operator', 'k3s'],
      (facts) => [
        ...ciliumRemovable(facts, inventory.cilium.install),
        ...routedByTunnel(facts, "the routes that it leaves to other nodes look like anyone else's"),
      ],
    ),
    rulesUnderstood,
    nobodyInterferes,
    preflightGate(
      'pods-can-move',
      'Pods can be recreated',
      'All pods of a node restart within seconds, in place.',
      ['obstacles', 'kube', 'host'],
      (facts) => [
        ...podsStartAgain(facts),
        ...podsEndSoon(facts),
        ...budgetsAllow(facts),
        ...webhooksReachable(facts),
        ...volumesSafe(facts, inventory),
      ],
    ),
  ]
}

export function ciliumToFlannel(inventory: Inventory): Runbook<Facts, World, NoParams> {
  return {
    name: 'cilium-to-flannel',
    description: 'Move the whole cluster from Cilium to flannel and kube-router, whoever installed Cilium',
    parseParams: noParams('cilium-to-flannel'),
    finished: (facts) =>
      !flannelOn.when(facts) && isDone(facts, [uninstallCilium, removeCiliumLeftovers, recreatePodsOnFlannel]),
    phases: (_params, facts) => [
      phase('checks', 'Checks', checks(inventory)),
      phase('evidence', 'Evidence before', [recordBefore]),
      phase('safety', 'Safety', [backup, ...backUpDatastore(inventory), startProbing]),
      phase('quiet', 'Quiet', [suspendJobs]),
      phase('uninstall', 'Uninstall Cilium', [uninstallCilium]),
      phase('stop', 'Stop K3s', [stopAgents(inventory, flannelOn), stopServers(inventory, flannelOn, facts)]),
      phase('flags', 'Flags', [setFlags(inventory, flannelOn)]),
      phase('clean', 'Clean', [removeCiliumLeftovers]),
      phase('start', 'Start K3s', [
        startServers(inventory, flannelOn),
        serversSettled(flannelOn),
        startAgents(inventory, flannelOn),
        nodesAlive(flannelOn, true),
      ]),
      phase('pods', 'Move the pods', [recreatePodsOnFlannel, serveServices]),
      phase('validate', 'Validate', [
        everyPodOnFlannel,
        resumeJobs,
        stopProbing,
        recordAfter,
        verified(inventory, 'warns'),
      ]),
    ],
  }
}
