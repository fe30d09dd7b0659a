/**
 * For the incident in which Cilium's agents crash-loop and cut their nodes off, perhaps two of three servers. etcd then has no
 * quorum, and the API answers for moments only. From the one server that is left, the agents are removed as soon as the API
 * answers. Nodes that come back, by a guard or by their power switch, are cleaned of what Cilium left.
 *
 * The plan is made while nodes are silent. What these nodes need is found out when they answer, before they are touched
 * (`Runbook.unsettled`), and only then is the whole cluster checked.
 *
 * If flannel still runs, only pods that lost their network are recreated. If it was switched off, the steps of cilium-to-flannel
 * follow.
 */

import { ciliumFails } from '../src/cluster/cilium/agent-checks.ts'
import {
  controlPlaneBack,
  deleteRelease,
  dnsAnswers,
  endFormerGuards,
  everyNodeAnswers,
  removeAgents,
  whatNext,
} from '../src/cluster/cilium/recovery-steps.ts'
import {
  everyPodOnFlannel,
  recreatePodsOnFlannel,
  removeCiliumLeftovers,
} from '../src/cluster/cilium/to-flannel-steps.ts'
import { oneDatastore } from '../src/cluster/datastore/checks.ts'
import { backUpDatastore } from '../src/cluster/datastore/steps.ts'
import type { Facts } from '../src/cluster/facts/facts.ts'
import { flannelOn } from '../src/cluster/flannel/flags.ts'
import { lifeboatAnswers, silentNodes } from '../src/cluster/guard/checks.ts'
import { dataDirDefault, k3sRunning } from '../src/cluster/k3s/checks.ts'
import { agentFlags, serverFlagsAgree } from '../src/cluster/k3s/flag-checks.ts'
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
import { resumeJobs, suspendJobs } from '../src/cluster/pods/steps.ts'
import { backup } from '../src/cluster/steps/backups.ts'
import {
  type Change,
  type Gate,
  isDone,
  type NoParams,
  noParams,
  phase,
  preflightGate,
} from '../src/cluster/steps/step.ts'
import type { World } from '../src/cluster/steps/world.ts'
import { CLUSTER, type Runbook } from '../src/engine/model.ts'
import type { Inventory } from '../src/inventory/schema.ts'
import { inventoryAgrees, rulesUnderstood } from './checks.ts'

/** Checked only when every node answers. Until then nothing may delay removing the agents. */
const later = (gate: Gate): Gate => ({ ...gate, preflight: false })

function expected(inventory: Inventory): Gate[] {
  return [
    inventoryAgrees(inventory, 'A node that the inventory lacks keeps what Cilium left there.'),
    preflightGate(
      'k3s-as-expected',
      'K3s is set up as this runbook expects',
      'The run edits the file that wins for each flag.',
      ['unit', 'k3s', 'etcd'],
      (facts) => [...oneDatastore(facts), ...dataDirDefault(facts), ...serverFlagsAgree(facts), ...agentFlags(facts)],
    ),
    rulesUnderstood,
  ].map(later)
}

export function ciliumCrashloopRecovery(inventory: Inventory): Runbook<Facts, World, NoParams> {
  const everywhere = (step: Change): Change => ({ ...step, targets: () => inventory.nodes.map(({ name }) => name) })
  const checks = preflightGate(
    'lifeboat-answers',
    'A server answers to begin from, and Cilium is in trouble',
    'Everything else that the incident broke does not block this run.',
    [],
    (facts) => [
      ...lifeboatAnswers(facts, inventory),
      ...silentNodes(facts),
      ...ciliumFails(facts),
      ...k3sRunning(facts).map((one) => (one.level === 'blocks' ? { ...one, level: 'warns' as const } : one)),
    ],
  )
  const silent = (facts: Facts) => [...Object.keys(facts.silent ?? {}), ...(facts.kube.reachable ? [] : [CLUSTER])]
  // While agents may still start somewhere, any node can change after it was read.
  const unsettled = (facts: Facts) =>
    removeAgents.operation.diff(facts, CLUSTER) === null
      ? silent(facts)
      : [...inventory.nodes.map(({ name }) => name), ...silent(facts)]
  return {
    name: 'cilium-crashloop-recovery',
    description: "Recover from an incident: Cilium's agents crash and cut their nodes off",
    parseParams: noParams('cilium-crashloop-recovery'),
    unsettled,
    finished: (facts) =>
      silent(facts).length === 0 &&
      !flannelOn.when(facts) &&
      isDone(facts, [removeAgents, deleteRelease, endFormerGuards, removeCiliumLeftovers, recreatePodsOnFlannel]),
    phases: (_params, facts) => {
      const isOff = flannelOn.when(facts)
      return [
        phase('checks', 'Checks', [checks]),
        phase('agents', 'Remove the agents', [removeAgents]),
        phase('nodes', 'Wait for the nodes', [everyNodeAnswers, controlPlaneBack, ...expected(inventory)]),
        phase('safety', 'Safety', [everywhere(backup), ...backUpDatastore(inventory)]),
        phase('quiet', 'Quiet', [suspendJobs]),
        phase('release', 'Remove the release', [deleteRelease, everywhere(endFormerGuards)]),
        ...(isOff
          ? [
              phase('stop', 'Stop K3s', [stopAgents(inventory, flannelOn), stopServers(inventory, flannelOn, facts)]),
              phase('flags', 'Flags', [setFlags(inventory, flannelOn)]),
            ]
          : []),
        phase('clean', 'Clean', [everywhere(removeCiliumLeftovers)]),
        ...(isOff
          ? [
              phase('start', 'Start K3s', [
                startServers(inventory, flannelOn),
                serversSettled(flannelOn),
                startAgents(inventory, flannelOn),
                nodesAlive(flannelOn, true),
              ]),
            ]
          : []),
        phase('pods', 'Pods back on flannel', [everywhere(recreatePodsOnFlannel), everywhere(serveServices)]),
        phase('validate', 'Validate', [everyPodOnFlannel, resumeJobs, dnsAnswers, whatNext]),
      ]
    },
  }
}
