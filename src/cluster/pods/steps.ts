import { bind, CLUSTER } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { flannelRuns } from '../flannel/flags.ts'
import { all, type Change, minutes } from '../steps/step.ts'

import { cronJobsAndFluxSuspended } from './suspended.ts'
import { podsRecreated, podsRecreatedApart, podsToFlannelOnRollback } from './to-cilium.ts'

export const movePodsBackOnRollback: Change = {
  kind: 'change',
  id: 'pods-way-back',
  title: 'On rollback: move the pods back to flannel',
  why: 'A pod keeps the network that its sandbox was created with.',
  operation: bind(podsToFlannelOnRollback, () => undefined),
  targets: all,
  order: 'serial',
  risk: 'none: nothing happens now',
  timeoutMs: minutes(20),
  when: flannelRuns,
}

/**
 * @param expectedMs how long each pod is away
 * @param networks whether pods on flannel and on Cilium reach each other meanwhile
 */
export const recreatePods = (
  { cilium: { podCidr } }: Inventory,
  expectedMs: number,
  networks: 'connected' | 'apart' = 'connected',
): Change => ({
  kind: 'change',
  id: 'pods',
  title: 'Recreate every pod in place, node by node, DNS first',
  why: 'A pod keeps the network that its sandbox was created with. A restart of K3s does not change it.',
  operation: bind(networks === 'connected' ? podsRecreated : podsRecreatedApart, () => ({ podCidr })),
  targets: all,
  order: 'serial',
  risk: 'every container restarts once; each pod keeps its name and its node. The network of the nodes themselves does not change',
  timeoutMs: minutes(20),
  takesMs: 7_000,
  outage: { what: 'each pod, while it restarts', expectedMs },
  checkedAgainBy: 'pods-carried',
})

export const suspendJobs: Change = {
  kind: 'change',
  id: 'quiet',
  title: 'Suspend CronJobs and Flux',
  why: 'New pods would start on a network that is going away, and Flux would undo changes.',
  operation: bind(cronJobsAndFluxSuspended, () => ({ suspend: true })),
  targets: () => [CLUSTER],
  order: 'serial',
  risk: 'jobs that are due meanwhile do not run',
  timeoutMs: minutes(2),
  skippable: 'the move works without it, but jobs that start meanwhile may fail',
}

export const resumeJobs: Change = {
  ...suspendJobs,
  id: 'unquiet',
  title: 'Resume the CronJobs and Flux objects that this run suspended',
  why: 'They have the annotation that migrate set. Others stay as they are.',
  operation: bind(cronJobsAndFluxSuspended, () => ({ suspend: false })),
  risk: 'none',
}
