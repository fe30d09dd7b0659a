/** Gives the engine the rounds of a run's rollback, and the commands that only show them one look. */

import { clusterPace } from '../../cluster/host/pace.ts'
import type { Emit } from '../../engine/events.ts'
import { CLUSTER } from '../../engine/model.ts'
import type { Decision, Down, Rounds } from '../../engine/rounds-model.ts'
import { isInForce, type RunState } from '../../engine/state.ts'
import { decide, survey, type Work } from './decide.ts'
import { ending } from './ending.ts'
import { type Goal, isIn, isRestart } from './goal.ts'
import { lookout, type Outlook, type RunOnWorld } from './look.ts'
import { isHealthy } from './observed.ts'
import { order } from './order.ts'
import { openQuestion } from './questions.ts'
import { mayRepeat, type Try } from './tries.ts'

/** A connection to a node that is off fails within this time. */
export const oneTryMs = 15_000
/** For the preview of a switch back. A person takes longer to read it. */
export const urgentLookMs = 2_000
/** So long may this machine reach no node at all, as on a laptop that has lost its network. */
const awayMs = 600_000

/** Whether the switch back is the first thing to do. It then waits for no look. */
export function isUrgent({ steps }: Goal, state: RunState): boolean {
  const commit = state.steps.get(steps.find(isIn('commit'))?.stepId ?? '')
  // After a commit, only a look shows whether the nodes have flannel again.
  const wasCommitted =
    commit?.status !== 'undone' && [...(commit?.tasks.values() ?? [])].some(({ intents }) => intents.length > 0)
  return steps.filter(isIn('switch')).some(({ stepId }) => isInForce(state, stepId)) && !wasCommitted
}

export const partsOf = (goal: Goal) =>
  order.map((part) => ({ part, steps: goal.steps.filter((step) => part.has(step, goal)) }))

function lookoutOf({ world, facts }: RunOnWorld, goal: Goal, state: RunState) {
  const readsRules = !goal.isFlannel && goal.steps.some((step) => isRestart(step) && step.traits.remains)
  const mayRestart = goal.steps.some((step) => isRestart(step) && state.steps.has(step.stepId))
  return lookout(world, clusterPace(facts), readsRules ? ['iptables'] : [], mayRestart)
}

/** @param toFlannel the command that the rollback offers if it can't reach a goal on Cilium */
export function roundsOf(run: RunOnWorld, goal: Goal, state: RunState, emit: Emit, toFlannel?: string): Rounds {
  const { clock, inventory } = run.world
  const [look, parts] = [lookoutOf(run, goal, state), partsOf(goal)]
  const [tries, agreed]: [Try[], string[]] = [[], []]
  const startMs = clock.nowMs()
  let [silent, reachedMs]: [Down | undefined, number] = [undefined, startMs]
  let lastRound = { situation: '', isLastChance: false }

  const restarts = goal.steps.filter(isRestart).map(({ stepId }) => stepId)
  const restartedMs = (node: string) =>
    tries.findLast(({ stepId, target }) => target === node && restarts.includes(stepId))?.beganMs ?? 0

  /** @param isLastChance nothing else is left to do, so the nodes that are down get their full time too */
  const round = async (
    now: () => RunState,
    reach: (node: string) => Promise<void>,
    down: Down,
    isLastChance: boolean,
  ): Promise<Decision> => {
    const isThorough = isLastChance || silent?.size === inventory.nodes.length
    const observed = await look({ reach, silent: silent ?? down, restartedMs, ...(isThorough && { onceMs: oneTryMs }) })
    const lost = [...observed.silent].flatMap(([name, error]) => (silent?.has(name) ? [] : { name, error }))
    if (lost.length > 0) emit({ kind: 'nodes-down', nodes: lost })
    silent = observed.silent
    if (observed.nodes.length > 0) reachedMs = observed.nowMs
    else if (observed.nowMs - reachedMs < awayMs)
      return { kind: 'wait', text: "any node to answer. Check this machine's network" }

    const situation = `${observed.nodes.map((node) => `${node.name} ${isHealthy(node)}`)} ${observed.kube !== null}`
    lastRound = { situation, isLastChance }
    const mayTry = (stepId: string, target: string) =>
      mayRepeat(
        tries.filter((one) => one.stepId === stepId && one.target === target),
        { situation, isLastChance, beganMs: observed.nowMs },
      )
    const lastUndone = tries.at(-1)?.error ? undefined : tries.at(-1)?.stepId
    const work = [...survey(goal, observed, now(), { mayTry, lastUndone })]
    const questionOf = (one: Work) => openQuestion(one, agreed, inventory.accept)
    const notes = now().notes.slice(state.notes.length)
    const cordon = goal.steps.find(isIn('cordon'))
    const changes = notes.flatMap(({ stepId, message }) => (stepId === cordon?.stepId ? message : []))
    const decision =
      decide(work, questionOf) ?? ending(run, goal, { observed, work }, { beganMs: startMs, tries, changes, toFlannel })
    return decision.kind === 'end' && decision.left !== null && !isLastChance
      ? await round(now, reach, down, true)
      : decision
  }

  return {
    order: [...new Set(parts.flatMap(({ steps }) => steps.map(({ stepId }) => stepId)))],
    urgent(down) {
      const { part, steps = [] } = parts.find(({ steps }) => steps.some(isIn('switch'))) ?? {}
      const actions = steps.map(({ stepId }) => ({ stepId, targets: [CLUSTER], down, patienceMs: oneTryMs }))
      return part && isUrgent(goal, state) ? { kind: 'act', title: part.title, actions } : null
    },
    next: (now, reach, down) => round(now, reach, down, false),
    tried({ stepId, targets }, beganMs, errors) {
      for (const target of targets)
        tries.push({ stepId, target, ...lastRound, beganMs, endMs: clock.nowMs(), error: errors.get(target) })
    },
    agreed: (question) => void agreed.push(question),
  }
}

/** Takes no lock, and changes nothing. */
export async function outlookOf(run: RunOnWorld, goal: Goal, state: RunState, onceMs = oneTryMs): Promise<Outlook> {
  const observed = await lookoutOf(run, goal, state)({ onceMs })
  return { observed, work: [...survey(goal, observed, state, { mayTry: () => true })] }
}
