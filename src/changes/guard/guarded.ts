import { type BoundOperation, CLUSTER, type Target, type TaskContext, type Undo } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { ChangeBody } from '../../model/steps/step.ts'
import type { GuardScope, World } from '../../model/steps/world.ts'
import { guardMsOf } from './network-guards.ts'
import {
  armAll,
  nodesWithGuards,
  renewEveryMs,
  underGuard,
  undoUnderGuard,
  untilDisarmed,
  whileRenewing,
} from './under-guard.ts'

interface Guarding {
  scope(change: unknown): GuardScope
  /** What the guard does when it fires, as the plan shows it. */
  does: string
  /** What undo does with a Cilium agent that a guard has stopped. Default: needed. */
  agentInUndo?(change: unknown): AgentInUndo
  /** The nodes that a step on the cluster can cut off, by the facts of the API. Default: all. */
  only?: ((facts: Facts) => readonly string[]) | undefined
}

/**
 * What undo does with a Cilium agent that a guard has stopped.
 * - needed: lets it start again first.
 * - taken-away: removes it, and only then lifts the stop.
 * - left: keeps it stopped, because it could cut its node off again. A later undo removes it.
 */
export type AgentInUndo = 'needed' | 'taken-away' | 'left'

const nodesOf = (world: World, target: Target): readonly string[] => (target === CLUSTER ? world.nodes.names : [target])

/**
 * The step with a guard on every node that it could cut off. Guards are armed before the step is applied or undone, and
 * disarmed after it was verified. If `migrate` is killed in between, they restore a node that is cut off.
 */
export function guarded<Step extends ChangeBody>(step: Step, guarding: Guarding): Step {
  const { operation } = step
  return {
    ...step,
    operation: { ...operation, ...guardedEffects(operation, guarding) },
    guard: (facts: Facts, targets: readonly Target[]) => ({
      targets: targets.flatMap((target) =>
        target === CLUSTER ? (guarding.only?.(facts) ?? Object.keys(facts.nodes)) : [target],
      ),
      timeMs: guardMsOf(facts),
      does: guarding.does,
    }),
  }
}

function guardedEffects(
  { apply, verify, undo }: BoundOperation<Facts, World>,
  { scope, only, agentInUndo = () => 'needed' }: Guarding,
): Pick<BoundOperation<Facts, World>, 'apply' | 'verify' | 'undo'> {
  const armed = new WeakMap<TaskContext, { nodes: readonly string[]; sentMs: number }>()
  const atRisk = async (world: World, target: Target, task: TaskContext): Promise<readonly string[]> => {
    const all = nodesOf(world, target)
    if (only === undefined) return all
    // An interrupted attempt may have guarded others.
    const some = [...only(await world.look(['kube'])), ...(await nodesWithGuards(world, all, task))]
    return all.filter((node) => some.includes(node))
  }
  return {
    async apply(world, target, change, task) {
      const nodes = await atRisk(world, target, task)
      const sentMs = await armAll(world, nodes, scope(change), task, true)
      armed.set(task, { nodes, sentMs })
      await whileRenewing(world, nodes, task, sentMs, (own) => apply(world, target, change, own))
    },
    // After a resume, a step that was already applied is only verified. Its guards are armed here then.
    async verify(world, target, change, task) {
      const nodes = armed.get(task)?.nodes ?? (await atRisk(world, target, task))
      const work = (own: TaskContext) => verify(world, target, change, own)
      const sentMs = armed.get(task)?.sentMs ?? Number.NEGATIVE_INFINITY
      armed.delete(task)
      const ageMs = world.clock.nowMs() - sentMs
      // Guards that are not yet due for a renewal need not be armed again.
      if (ageMs >= 0 && ageMs < renewEveryMs) await untilDisarmed(world, nodes, task, sentMs, work)
      else await underGuard(world, nodes, scope(change), task, work)
    },
    undo: guardedUndo(undo, { scope, agentInUndo }),
  }
}

function guardedUndo(
  undo: Undo<World, unknown>,
  { scope, agentInUndo }: Required<Pick<Guarding, 'scope' | 'agentInUndo'>>,
): Undo<World, unknown> {
  if ('impossible' in undo) return undo
  if ('notNeeded' in undo) {
    return {
      // If the step was half done, its guards would fire during the rollback.
      how: `disarm this step's guard timers, which restore a cut-off node's network. Nothing else is needed: ${undo.notNeeded}`,
      async run(world, target, change, task) {
        await undoUnderGuard(world, nodesOf(world, target), { ...scope(change), tables: [] }, task, async () => {})
      },
    }
  }
  return {
    ...undo,
    async run(world, target, change, task) {
      const nodes = nodesOf(world, target)
      const agent = agentInUndo(change)
      const work = (own: TaskContext) => undo.run(world, target, change, own)
      await undoUnderGuard(world, nodes, scope(change), task, work, agent === 'needed')
      const up = nodes.filter((node) => !task.down?.includes(node))
      if (agent === 'taken-away') await Promise.all(up.map((node) => world.guards.release(node)))
    },
  }
}
