import { z } from 'zod'
import { bind, CLUSTER } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { flannelRuns } from '../flannel/flags.ts'
import {
  includeUnreachable,
  nodesFor,
  rollbackOnly,
  type StepTable,
  type Wave,
  wave,
  withOptions,
} from '../steps/declare.ts'
import { type ChangeBody, minutes } from '../steps/step.ts'
import { cronJobsAndFluxSuspended } from './suspended.ts'
import { podsRecreated, podsRecreatedApart, podsToFlannelOnRollback } from './to-cilium.ts'
import { podsOnFlannel } from './to-flannel.ts'

const quiet: ChangeBody = {
  kind: 'change',
  title: 'Suspend CronJobs and Flux',
  why: 'New pods would start on a network that is being removed, and Flux would undo changes.',
  operation: bind(cronJobsAndFluxSuspended, () => ({ suspend: true })),
  targets: () => [CLUSTER],
  order: 'serial',
  risk: 'jobs that are due meanwhile do not run',
  timeoutMs: minutes(2),
  skippable: 'the move works without it, but jobs that start meanwhile may fail',
}

const inPlace = {
  kind: 'change',
  why: 'A pod keeps the network that its sandbox was created with. A restart of K3s does not change it.',
  order: 'serial',
  risk: 'every container restarts once; each pod keeps its name and its node',
  timeoutMs: minutes(20),
} as const

/** How long a pod is down while it restarts: docs/measurements.md#what-a-plan-announces */
const restartMs = 20_000
/** The same when a pod also waits for pods that have not moved yet. */
const restartApartMs = 30_000

/** Whether pods on flannel and on Cilium reach each other meanwhile. */
const networks = z.enum(['connected', 'apart']).default('connected')
type Networks = z.output<typeof networks>

const toCilium = ({ cilium: { podCidr } }: Inventory, networks: Networks) => ({
  ...inPlace,
  title: 'Recreate every pod, node by node, DNS first',
  operation: bind(networks === 'connected' ? podsRecreated : podsRecreatedApart, () => ({ podCidr })),
  risk: `${inPlace.risk}. The network of the nodes themselves does not change`,
  takesMs: 7_000,
  outage: { what: 'each pod, while it restarts', expectedMs: networks === 'connected' ? restartMs : restartApartMs },
  checkedAgainBy: 'pods-carried',
})

const inWave = ({ nodes, number }: Wave, networks: Networks) =>
  ({
    title: 'Recreate every pod of the wave, DNS first',
    why: `${inPlace.why} To honour PodDisruptionBudgets, first run in another terminal: kubectl drain --ignore-daemonsets ${nodes.join(' ')}. Pods that stay are recreated.`,
    // Nodes that move together could restart all replicas of a workload at once. With the networks apart they must: a pod may be
    // ready only when it reaches pods of the other nodes again.
    order: networks === 'connected' ? 'serial' : 'parallel',
    outage: { what: `each pod of ${nodes.join(', ')}, while it restarts`, expectedMs: restartMs },
    checkedAgainBy: `moved-${number}`,
  }) as const

const toFlannel = {
  ...inPlace,
  title: 'Recreate every pod on flannel, node by node, DNS first',
  operation: bind(podsOnFlannel, () => undefined),
}

export const podSteps = {
  quiet: { ...quiet, undoWhileDown: 'goes-on' },

  unquiet: {
    ...quiet,
    title: 'Resume the CronJobs and Flux objects that this run suspended',
    why: 'They have the annotation that migrate set. Others stay as they are.',
    operation: bind(cronJobsAndFluxSuspended, () => ({ suspend: false })),
    risk: 'none',
  },

  pods: withOptions(
    { to: z.enum(['cilium', 'flannel']).default('cilium'), networks, wave: wave.optional(), includeUnreachable },
    (given) => ({
      ...(given.to === 'flannel'
        ? toFlannel
        : { ...toCilium(given.inventory, given.networks), ...(given.wave && inWave(given.wave, given.networks)) }),
      targets: nodesFor(given),
    }),
  ),

  'pods-way-back': withOptions({ wave: wave.optional() }, (given) =>
    rollbackOnly({
      title: 'move the pods back to flannel',
      why: 'A pod keeps the network that its sandbox was created with.',
      operation: podsToFlannelOnRollback,
      targets: nodesFor(given),
      order: 'serial',
      timeoutMs: minutes(20),
      when: flannelRuns,
    }),
  ),
} satisfies StepTable
