import { clusterHealthy } from '../../cluster/k3s/cluster-health.ts'
import { isBlocking, type TaskContext, type WaveProgress, type Waves } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts, FamilyName } from '../../model/facts/facts.ts'
import { minutes } from '../../model/steps/step.ts'
import { allWaves, nextWave, serviceHosts, waveRule } from '../../model/steps/waves.ts'
import type { World } from '../../model/steps/world.ts'
import { trafficBlockers, untilNothingBlocks } from '../../traffic/waiting.ts'
import { letWaitingPodsStart } from '../gentle-restart/waiting-pods.ts'

type Kube = Facts['kube']

interface Pace {
  /** Whether the cluster's health and its traffic are checked between two waves. A rollback checks nothing: what is broken may be its reason. */
  isChecked: boolean
  /** The step before it has restarted nodes too, so the first wave waits as well. */
  followsRestarts?: boolean
  /** Its targets are one of the numbered waves. They go together, unless a Service or the limit is against it. */
  isNumbered?: boolean
  /** Besides the inventory's. */
  limit?: number | undefined
}

/** As long as the check after a numbered wave. */
const patienceMs = minutes(2)

export function inWaves(inventory: Inventory, pace: Pace): Waves<Facts, World> {
  const rule = waveRule(inventory, Math.min(...[inventory.maxWaveSize ?? [], pace.limit ?? []].flat()))
  const fullGrown = inventory.nodes.length
  const head = pace.isNumbered ? fullGrown : 0
  return {
    sizes: ({ kube }, targets) => allWaves(rule, targets, head, serviceHosts(kube)).map(({ length }) => length),
    // Probes wait for the connections that policies drop.
    betweenMs: pace.isChecked ? 5_000 : 1_000,
    async next(world, progress, task) {
      const { left, begun, doneCount, isRollback } = progress
      // A wave that was interrupted is finished first. The check would wait for its nodes.
      const isDue = !isRollback && begun.length === 0 && (doneCount > 0 || pace.followsRestarts)
      if (isDue && pace.isChecked) {
        await untilFit(world, progress, task)
        await letWaitingPodsStart(world, task)
      }
      if (left.length === 1) return left
      // After the probes, which take seconds.
      const { kube } = await world.look(['kube'])
      const urgent = isRollback ? left.filter((node) => begun.includes(node) || isDown(kube, node)) : begun
      // Without the API, it is not known where the Services' pods are.
      const known = kube.reachable ? rule : { ...rule, mostAgents: 1 }
      return urgent.length > 0
        ? nextWave(known, urgent, fullGrown, serviceHosts(kube))
        : nextWave(known, left, head + doneCount, serviceHosts(kube))
    },
  }
}

/** For a change that splits the cluster: one node shows that it can take the change, and no check delays the others. */
export const oneThenAll = (first: string): Waves<Facts, World> => ({
  sizes: (_facts, { length }) => (length > 1 ? [1, length - 1] : [length]),
  betweenMs: 0,
  next: async (_world, { left }) => (left.includes(first) ? [first] : left),
})

const isDown = ({ nodes, cilium }: Kube, node: string): boolean =>
  nodes.some(({ name, ready }) => name === node && !ready) ||
  cilium.agents.some((one) => one.node === node && !one.ready)

/** @throws FindingsError */
function untilFit(world: World, { left, doneCount, last }: WaveProgress, task: TaskContext): Promise<void> {
  const what = 'the check before the next group of nodes'
  const failed = `${what} failed. ${doneCount} of ${doneCount + left.length} nodes are done, and the others are untouched`
  return untilNothingBlocks(world, task, { what, patienceMs, failed }, async (more) => {
    const now = await world.look([...new Set<FamilyName>(['kube', 'etcd', ...more])])
    const blockers = clusterHealthy(now).filter(isBlocking)
    const changed = last ?? world.nodes.names.filter((name) => !left.includes(name))
    return blockers.length > 0 ? { now, blockers } : await trafficBlockers(world, changed, more)
  })
}

/** For the plan's estimate of a step that has all its waves in one task. */
export function wavesTakeMs(waves: Waves<Facts, World>, facts: Facts, eachMs: number): number {
  const { length } = waves.sizes(facts, Object.keys(facts.nodes))
  return length * eachMs + (length - 1) * waves.betweenMs
}
