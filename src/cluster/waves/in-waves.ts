/** Restarts in waves: what must hold before the next wave, and who is in it. steps/waves.ts has the rule. */
import { BlockedError } from '../../base/errors.ts'
import { linesOf } from '../../engine/gate-step.ts'
import { type Finding, isBlocking, type TaskContext, type WaveProgress, type Waves } from '../../engine/model.ts'
import { afterWave } from '../../engine/waves.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../facts/facts.ts'
import { trafficKept } from '../judge/checks.ts'
import { clusterHealthy } from '../k3s/cluster-health.ts'
import { minutes } from '../steps/step.ts'
import { waitFor } from '../steps/wait-for.ts'
import { allWaves, nextWave, serviceHosts, waveRule } from '../steps/waves.ts'
import type { World } from '../steps/world.ts'

type Kube = Facts['kube']

interface Pace {
  /**
   * What must hold between two waves. A rollback checks nothing: what is broken may be its reason.
   * - probes: the cluster is healthy, and pairs that connected before the run connect.
   * - health: for restarts that break some pairs until a later step.
   */
  check: 'probes' | 'health' | 'nothing'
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
    betweenMs: pace.check === 'probes' ? 5_000 : 1_000,
    async next(world, progress, task) {
      const { left, begun, doneCount, isRollback } = progress
      // A wave that was interrupted is finished first. The check would wait for its nodes.
      const isChecked = !isRollback && begun.length === 0 && (doneCount > 0 || pace.followsRestarts)
      if (isChecked && pace.check !== 'nothing') await untilFit(world, progress, pace.check, task)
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

async function obstacles(world: World, check: 'probes' | 'health'): Promise<Finding[]> {
  const unhealthy = clusterHealthy(await world.look(['kube', 'etcd'])).filter(isBlocking)
  if (unhealthy.length > 0 || check === 'health') return unhealthy
  const { before, now } = await world.compare(['kube', 'sandboxes', 'reachability'])
  // A run that has taken a move over may have no record, and says so at its end.
  return before?.reachability
    ? trafficKept(before, now, ['reachability'], { ifOpened: 'warns' }).filter(isBlocking)
    : []
}

/** @throws BlockedError */
async function untilFit(
  world: World,
  { left, doneCount }: WaveProgress,
  check: 'probes' | 'health',
  task: TaskContext,
): Promise<void> {
  const untilMs = world.clock.nowMs() + patienceMs
  await waitFor(world, task, 'the check before the next group of nodes', async () => {
    const found = await obstacles(world, check)
    if (found[0] === undefined) return null
    if (world.clock.nowMs() < untilMs) return found[0].detail
    const stands = `${doneCount} of ${doneCount + left.length} nodes are done, and the others are untouched`
    throw new BlockedError(
      [`the check before the next group of nodes failed. ${stands}`, ...linesOf(found)].join('\n'),
      {
        next: 'Fix what is listed',
      },
    )
  })
}

/** The same waves within one task, for a step whose target is the cluster. */
export async function eachWave(
  world: World,
  waves: Waves<Facts, World>,
  start: WaveProgress,
  task: TaskContext,
  restart: (nodes: readonly string[]) => Promise<void>,
): Promise<void> {
  for (let progress = start; progress.left.length > 0; ) {
    const nodes = await waves.next(world, progress, task)
    task.signal.throwIfAborted()
    await restart(nodes)
    progress = afterWave(progress, nodes)
  }
}

/** For the plan's estimate of such a step. */
export function wavesTakeMs(waves: Waves<Facts, World>, facts: Facts, eachMs: number): number {
  const { length } = waves.sizes(facts, Object.keys(facts.nodes))
  return length * eachMs + (length - 1) * waves.betweenMs
}
