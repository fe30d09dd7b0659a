import { z } from 'zod'
import { flannelRuns } from '../../cluster/flannel/flags.ts'
import { jobPods, jobsRepeated, outlivesSandbox } from '../../cluster/pods/running-jobs.ts'
import { bind } from '../../engine/model.ts'
import { awaiting } from '../../engine/patience.ts'
import type { Inventory } from '../../inventory/schema.ts'
import {
  includeUnreachable,
  nodesFor,
  rollbackOnly,
  type StepTable,
  type Wave,
  wave,
  withOptions,
} from '../../model/steps/declare.ts'
import { minutes } from '../../model/steps/step.ts'
import { podsStartAgain, startsAgain } from '../preflight/pod-checks.ts'
import { podsRecreated, podsRecreatedApart, podsToFlannelOnRollback } from './to-cilium.ts'
import { podsOnFlannel } from './to-flannel.ts'

const inPlace = {
  kind: 'change',
  why: 'A pod keeps the network that its sandbox was created with. A restart of K3s does not change that network.',
  order: 'serial',
  risk: 'every container restarts once; each pod keeps its name and its node',
  timeoutMs: minutes(20),
} as const

/** How long a pod is down while it restarts: docs/measurements.md#other-moves */
const restartMs = 20_000
/** The same when a pod also waits for pods that have not moved yet. */
const restartApartMs = 30_000

const to = z.enum(['cilium', 'flannel']).default('cilium').describe('The network that the recreated pods use.')

const networks = z
  .enum(['connected', 'apart'])
  .default('connected')
  .describe('Whether pods on flannel and pods on Cilium can reach each other while this step runs.')
type Networks = z.output<typeof networks>

const toCilium = ({ cilium: { move } }: Inventory, networks: Networks) => ({
  ...inPlace,
  title: 'Recreate every pod, node by node, DNS first',
  operation: bind(networks === 'connected' ? podsRecreated : podsRecreatedApart, () => ({ move })),
  effects: ['switches-pods', 'restarts-pods'] as const,
  risk: `${inPlace.risk}. The network of the nodes themselves does not change`,
  takesMs: 7_000,
  outage: { what: 'each pod, while it restarts', expectedMs: networks === 'connected' ? restartMs : restartApartMs },
  checkedAgainBy: 'pods-carried',
})

const inWave = ({ nodes, number }: Wave, networks: Networks) =>
  ({
    title: 'Recreate every pod of the wave, DNS first',
    why: `${inPlace.why} To honour PodDisruptionBudgets, first run in another terminal: kubectl drain --ignore-daemonsets ${nodes.join(' ')}. The run recreates the pods that are still there.`,
    // Nodes that move together could restart all replicas of a workload at once. With the networks apart they must: a pod may be
    // ready only when it reaches pods of the other nodes again.
    order: networks === 'connected' ? 'serial' : 'parallel',
    ...(networks === 'apart' && { effects: ['switches-pods', 'restarts-pods', 'restarts-waves'] as const }),
    outage: { what: `each pod of ${nodes.join(', ')}, while it restarts`, expectedMs: restartMs },
    checkedAgainBy: `moved-${number}`,
  }) as const

const toFlannel = {
  ...inPlace,
  title: 'Recreate every pod on flannel, node by node, DNS first',
  operation: bind(podsOnFlannel, () => undefined),
  effects: ['restarts-pods'] as const,
}

export const podSteps = {
  'jobs-done': withOptions({ wave: wave.optional() }, ({ inventory, facts, wave }) => ({
    kind: 'gate',
    title: 'No pod that runs now would fail at its restart',
    why: "A pod whose restartPolicy is Never does not start again. It may have started since the run's first checks.",
    isPrecondition: true,
    reads: ['kube'],
    check: (now) =>
      now.kube.reachable
        ? awaiting('these pods are running, and may end', [
            ...podsStartAgain(now, wave?.nodes ?? inventory.nodes.map(({ name }) => name)),
            // Without waves, K3s stops next.
            ...(wave ? [] : jobsRepeated(jobPods(now.kube).filter(outlivesSandbox))),
          ])
        : [startsAgain.unknown('the Kubernetes API does not answer', 'when it answers, run migrate resume')],
    timeoutMs: minutes(5),
    // A plan that finds K3s stopped goes on with a move that has begun.
    when: () => facts.kube.reachable,
  })),

  pods: withOptions({ to, networks, wave: wave.optional(), includeUnreachable }, (given) => ({
    ...(given.to === 'flannel'
      ? toFlannel
      : { ...toCilium(given.inventory, given.networks), ...(given.wave && inWave(given.wave, given.networks)) }),
    targets: nodesFor(given),
  })),

  'pods-way-back': withOptions({ wave: wave.optional() }, (given) =>
    rollbackOnly({
      title: 'move the pods back to flannel',
      why: 'A pod keeps the network that its sandbox was created with.',
      operation: podsToFlannelOnRollback,
      undoEffects: () => ['restarts-pods-back'],
      targets: nodesFor(given),
      order: 'serial',
      timeoutMs: minutes(20),
      when: flannelRuns,
    }),
  ),
} satisfies StepTable
