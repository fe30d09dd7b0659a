/**
 * Moves the whole K3s cluster from flannel and kube-router to Cilium in one go. Two orders of the same steps:
 *
 * staged  Cilium first starts beside flannel, so a Cilium that can't run shows before anything is stopped. Each pod is without
 *         connections for 5 to 7 s (docs/facts/measurements.md).
 * seed    Flannel is removed before Cilium comes: 74 to 125 s. For clusters that can't open a second tunnel port.
 *
 * Read from top to bottom, the list is the run. Read from bottom to top, it is the rollback. Steps named "On rollback" do
 * nothing in the run: they stand where the rollback needs them.
 */
import { z } from 'zod'
import {
  admitCanary,
  admitOthers,
  admitOthersBesideFlannel,
  endAdmission,
} from '../src/cluster/cilium/admission-steps.ts'
import {
  auditPolicies,
  copyPortmap,
  enforcePolicies,
  installBesideFlannel,
  installCarryingPods,
  pullImages,
  removeLeftoversOnRollback,
  seedCniConfig,
} from '../src/cluster/cilium/install-steps.ts'
import { everyPodOnCilium } from '../src/cluster/cilium/pod-checks.ts'
import { reconnectAgents, reconnectAgentsOnRollback } from '../src/cluster/cilium/reconnect-steps.ts'
import { backUpDatastore } from '../src/cluster/datastore/steps.ts'
import type { Facts } from '../src/cluster/facts/facts.ts'
import { flannelOff, flannelRuns } from '../src/cluster/flannel/flags.ts'
import {
  nothingOfFlannelLeft,
  removeFlannel,
  removeFlannelRules,
  removePortMappings,
} from '../src/cluster/flannel/steps.ts'
import {
  nodesAlive,
  serversSettled,
  setFlags,
  startAgents,
  startServers,
  stopAgents,
  stopServers,
  waitForClusterOnRollback,
} from '../src/cluster/k3s/steps.ts'
import { serveServicesOnRollback } from '../src/cluster/kube-proxy/stale-refusals.ts'
import { admitNobodyOnRollback, admitPodsOnRollback } from '../src/cluster/kube-router/admitted.ts'
import { removeKubeRouterRules } from '../src/cluster/kube-router/steps.ts'
import { movePodsBackOnRollback, recreatePods, resumeJobs, suspendJobs } from '../src/cluster/pods/steps.ts'
import { correctPolicies } from '../src/cluster/policies/corrected.ts'
import { backup } from '../src/cluster/steps/backups.ts'
import { isDone, phase, wrongParams } from '../src/cluster/steps/step.ts'
import type { World } from '../src/cluster/steps/world.ts'
import type { Runbook } from '../src/engine/model.ts'
import { verified } from '../src/evidence/diagnosis/verification.ts'
import { recordAfter, recordBefore, startProbing, stopProbing } from '../src/evidence/outages/steps.ts'
import type { Inventory } from '../src/inventory/schema.ts'
import { preflightChecks } from './checks.ts'

const paramsSchema = z.strictObject({ order: z.enum(['staged', 'seed']).default('staged') })
type Params = z.infer<typeof paramsSchema>

const quiet = (inventory: Inventory) => [
  serveServicesOnRollback,
  suspendJobs,
  ...(inventory.cilium.correctPolicies ? [correctPolicies(inventory)] : []),
]

const staged = (inventory: Inventory, facts: Facts) => [
  phase('checks', 'Checks', preflightChecks(inventory, { besideFlannel: true })),
  phase('evidence', 'Evidence before', [recordBefore]),
  phase('safety', 'Safety', [backup, ...backUpDatastore(inventory), startProbing]),
  phase('quiet', 'Quiet', quiet(inventory)),
  phase('stage', 'Stage Cilium beside flannel', [
    pullImages(inventory),
    removeLeftoversOnRollback,
    admitCanary(inventory),
    installBesideFlannel(inventory, 'beside'),
    ...admitOthersBesideFlannel(inventory),
    copyPortmap(inventory),
    seedCniConfig(inventory),
  ]),
  phase('stop', 'Stop K3s', [
    admitNobodyOnRollback,
    movePodsBackOnRollback,
    reconnectAgentsOnRollback,
    waitForClusterOnRollback(flannelOff),
    stopAgents(inventory, flannelOff),
    stopServers(inventory, flannelOff, facts),
  ]),
  phase('flags', 'Flags', [setFlags(inventory, flannelOff)]),
  phase('start', 'Start K3s', [
    startServers(inventory, flannelOff),
    serversSettled(flannelOff),
    startAgents(inventory, flannelOff),
    nodesAlive(flannelOff, true),
    reconnectAgents,
  ]),
  phase('pods', 'Move the pods', [admitPodsOnRollback, removeKubeRouterRules, recreatePods(inventory, 20_000)]),
  phase('clean', 'Clean', [removeFlannelRules, removeFlannel]),
  ...closing(inventory),
]

const seed = (inventory: Inventory, facts: Facts) => [
  phase('checks', 'Checks', preflightChecks(inventory, { besideFlannel: false })),
  phase('evidence', 'Evidence before', [recordBefore]),
  phase('safety', 'Safety', [backup, ...backUpDatastore(inventory), startProbing]),
  phase('quiet', 'Quiet', quiet(inventory)),
  phase('stage', 'Images', [pullImages(inventory)]),
  phase('stop', 'Stop K3s', [
    movePodsBackOnRollback,
    waitForClusterOnRollback(flannelOff),
    stopAgents(inventory, flannelOff),
    stopServers(inventory, flannelOff, facts),
    // While K3s is stopped on rollback too: flannel can't start while cilium_vxlan holds its port.
    removeLeftoversOnRollback,
  ]),
  phase('flags', 'Flags', [setFlags(inventory, flannelOff), copyPortmap(inventory)]),
  phase('clean', 'Clean', [removeKubeRouterRules, removeFlannelRules, removeFlannel]),
  phase('start', 'Start K3s', [
    startServers(inventory, flannelOff),
    serversSettled(flannelOff),
    startAgents(inventory, flannelOff),
    nodesAlive(flannelOff, false),
  ]),
  phase('pods', 'Install Cilium, move the pods', [
    admitCanary(inventory),
    installCarryingPods(inventory),
    ...admitOthers(inventory),
    recreatePods(inventory, 30_000, 'apart'),
    removePortMappings,
  ]),
  ...closing(inventory),
]

const closing = (inventory: Inventory) => [
  phase('policies', 'Policies on', [
    ...(inventory.cilium.auditPolicies ? [auditPolicies(inventory)] : []),
    enforcePolicies(inventory),
    endAdmission,
  ]),
  phase('validate', 'Validate', [
    everyPodOnCilium(inventory),
    nothingOfFlannelLeft,
    resumeJobs,
    stopProbing,
    recordAfter,
    verified(inventory, 'blocks'),
  ]),
]

/** Whether a cluster has been moved, by this runbook or node by node. */
export const isMoved = (facts: Facts, inventory: Inventory): boolean =>
  !flannelRuns(facts) &&
  isDone(facts, [
    enforcePolicies(inventory),
    recreatePods(inventory, 0),
    removeKubeRouterRules,
    removeFlannelRules,
    removeFlannel,
    endAdmission,
  ])

export function flannelToCilium(inventory: Inventory): Runbook<Facts, World, Params> {
  return {
    name: 'k3s-flannel-to-cilium',
    description: 'Move the whole cluster from flannel and kube-router to Cilium in one go',
    parseParams(input) {
      const parsed = paramsSchema.safeParse(input ?? {})
      if (parsed.success) return parsed.data
      throw wrongParams('k3s-flannel-to-cilium', parsed.error, 'The only parameter is --order staged or --order seed')
    },
    finished: (facts) => isMoved(facts, inventory),
    phases: ({ order }, facts) => (order === 'staged' ? staged : seed)(inventory, facts),
  }
}
