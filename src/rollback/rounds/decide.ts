/** What each node still lacks, and which actions are safe now. order.ts has the order. Pure. */
import { CLUSTER, type Finding } from '../../engine/model.ts'
import type { Action, Decision, Question } from '../../engine/rounds-model.ts'
import { isInForce, isInForceOn, notUndone, type RunState } from '../../engine/state.ts'
import { type Goal, isOwn, isRestart, type Placed } from './goal.ts'
import { isHealthy, type Observed } from './observed.ts'
import { order, type Part } from './order.ts'
import { leftBehind, type Round, type Task } from './round.ts'

/** How long the rollback waits for one thing before it continues without it. */
export const patienceMs = 120_000

/** What a step has done since the last rollback that finished, on the cluster and on the nodes that answer. */
function tasksOf({ nodes }: Observed, state: RunState, step: Placed): Task[] {
  const own = state.steps.get(step.stepId)
  if (own === undefined || (own.status === 'undone' && !isInForce(state, step.stepId))) return []
  return [...own.tasks.values()].flatMap(({ target, intents }) => {
    const [node, isOpen] = [nodes.find(({ name }) => name === target), notUndone({ intents }).length > 0]
    return intents.length > 0 && (node || target === CLUSTER) ? { step, isOpen, ...(node && { node }) } : []
  })
}

export const targetOf = ({ node }: Task): string => node?.name ?? CLUSTER

/** Why the task's restart of K3s is left out. undefined: it is not. */
export const wouldHarm = ({ noRestart }: Observed, task: Task): Finding | undefined =>
  isRestart(task.step) ? noRestart.get(targetOf(task)) : undefined

/** A step that a round still needs. `ready`: the tasks that it may do now. */
export type Work = { part: Part; step: Placed; needed: Task[]; ready: Task[]; round: Round }

export interface Memory {
  /** The step that this command has undone last, if that worked. */
  lastUndone?: string | undefined
  mayTry(stepId: string, target: string): boolean
}

/**
 * Nothing says what a user's own steps need of each other, so they keep their reverse order: on each node, and between the nodes and
 * the cluster. No other step waits for them.
 */
function waitsForOwnStep({ goal, state, stuck, silent }: Round, { step, node }: Task): boolean {
  if (!isOwn(step, goal)) return false
  const later = goal.steps.slice(0, goal.steps.indexOf(step)).filter((one) => isOwn(one, goal))
  return later.some(
    (one) => stuck.has(one) || (!node && silent.keys().some((name) => isInForceOn(state, one.stepId, name))),
  )
}

const isLeft = (_round: Round, { step, node, isOpen }: Task) => isOpen || (node && step.traits.remains?.(node))

const hasItsNeeds = ({ kube, silent }: Round, { step: { traits } }: Task): boolean =>
  traits.undoNeeds === undefined || (traits.undoNeeds === 'api' ? kube !== null : silent.size === 0)

/** Walks the order from top to bottom. Once it has met work that is ready, the rest is only a forecast. */
export function* survey(
  goal: Goal,
  observed: Observed,
  state: RunState,
  { lastUndone, mayTry }: Memory,
): Generator<Work> {
  let round: Round = { ...observed, goal, state, behind: new Set(), stuck: new Set(), lastUndone }
  for (const part of order) {
    const { isNeeded = isLeft, isSafe = () => true } = part
    const isLeftOut = (task: Task): boolean => part.needs === 'node' && round.behind.has(targetOf(task))
    let isHalted = false
    for (const step of goal.steps.filter((one) => part.has(one, goal))) {
      const needed = tasksOf(observed, state, step).filter((task) => isNeeded(round, task))
      const ready = needed
        .filter((task) => !isHalted && !isLeftOut(task) && !waitsForOwnStep(round, task) && !wouldHarm(round, task))
        .filter((task) => mayTry(step.stepId, targetOf(task)) && hasItsNeeds(round, task) && isSafe(round, task))
      if (needed.length > 0) yield { part, step, needed, ready, round }
      if (ready.length === needed.length) continue

      isHalted = part.needs === 'all'
      const holdsNodes = part.needs === 'node' && !isOwn(step, goal)
      const behind = needed.flatMap((task) => (holdsNodes && !ready.includes(task) && task.node?.name) || [])
      round = { ...round, behind: new Set([...round.behind, ...behind]), stuck: new Set([...round.stuck, step]) }
    }
  }
}

function actionOf({ part, step, ready, round }: Work): Action {
  const isInTurns = isRestart(step) && part.waits === true
  const hasApi = round.kube !== null
  // Only the API shows which nodes can restart together.
  const targets = ready.slice(0, isInTurns && !hasApi ? 1 : undefined).map(targetOf)
  const sick = [...round.nodes.flatMap((node) => (isHealthy(node) ? [] : node.name)), ...(hasApi ? [] : [CLUSTER])]
  const down = [...(part.down ?? leftBehind)(round), ...(isRestart(step) ? sick : [])]
  return {
    stepId: step.stepId,
    targets,
    down: down.filter((name) => !targets.includes(name)),
    isInWaves: isInTurns && hasApi,
    ...(!isOwn(step, round.goal) && { patienceMs: round.pace * patienceMs }),
  }
}

/**
 * null: nothing more can be done.
 * @param questionOf what the operator must still agree to before this work
 */
export function decide(work: readonly Work[], questionOf: (work: Work) => Question | undefined): Decision | null {
  const waits = ({ part, round }: Work) => part.waits && round.recovering.length > 0
  const first = work.find((one) => one.ready.length > 0 || waits(one))
  if (first === undefined) return null
  if (waits(first)) return { kind: 'wait', text: `K3s and etcd to work on ${first.round.recovering.join(', ')}` }
  const question = questionOf(first)
  if (question !== undefined) return { kind: 'ask', ...question }
  const own = work.filter(({ part, ready }) => part === first.part && ready.length > 0)
  // Each restart of K3s gets a round of its own.
  const restartAt = own.findIndex(({ step }) => isRestart(step))
  const actions = own.slice(0, restartAt === -1 ? undefined : Math.max(1, restartAt)).map(actionOf)
  return { kind: 'act', title: first.part.title, actions }
}
