import { BlockedError, InputError } from '../base/errors.ts'
import { checkpointName } from './checkpoint-name.ts'
import { noteUnrenewed, renew } from './earlier-releases/renewal.ts'
import { CLUSTER, type Plan, type PlannedStep, type Target, undoNote } from './model.ts'
import { nextCommandText, reachableCheckpoints, rollbackTowards } from './next-commands.ts'
import { awaitLocks, changeStep, deletion, type RunContext, type Session, stopRun, withSession } from './session.ts'
import { type IntentState, isInForce, nextTaskId, notUndone, type RunState } from './state.ts'
import { type Course, stuckKey, targetsOf, undoLeg } from './undo-leg.ts'
import {
  acts,
  type Down,
  firstLegs,
  type Leg,
  leftText,
  refuseIfAllWaits,
  type Undoing,
  urgentCount,
  whenBack,
} from './way-back.ts'

/** What a rollback undoes of one step. */
export interface RollbackStep {
  stepId: string
  title: string
  /** The latest first. */
  intents: readonly IntentState[]
}

/**
 * The steps that a rollback undoes, the last one first: every change after the checkpoint that is not undone, whatever
 * its outcome. Pure, so that the operator can see it before it happens.
 * @param to id of the step whose checkpoint is kept; null undoes everything
 * @throws InputError when `to` is not a checkpoint of this run
 */
export function rollbackSteps(plan: Plan, state: RunState, to: string | null): readonly RollbackStep[] {
  if (to !== null && !state.checkpoints.includes(to)) {
    const known = reachableCheckpoints(state)
    const next =
      known.length === 0 ? nextCommandText(state) : `It can go back to: ${known.map(checkpointName).join(', ')}`
    throw new InputError(`--to ${to} is not a checkpoint of this run`, { next })
  }
  const kept = to === null ? 0 : plan.steps.findIndex((step) => step.stepId === to) + 1
  const steps: RollbackStep[] = []
  for (const planned of plan.steps.slice(kept).toReversed()) {
    const { stepId, title } = planned
    const tasks = [...(state.steps.get(stepId)?.tasks.values() ?? [])]
    const made = tasks.flatMap(notUndone).toSorted((a, b) => b.seq - a.seq)
    const intents = planned.gained && steps.length > 0 ? [...missedIntents(planned, state, made), ...made] : made
    if (intents.length > 0) steps.push({ stepId, title, intents })
  }
  return steps
}

const notInJournal = -1

/** What a step that acts only on rollback would have noted, if the runbook had had it when the run passed its place. */
function missedIntents({ stepId, tasks }: PlannedStep, state: RunState, made: readonly IntentState[]): IntentState[] {
  return tasks
    .filter(({ target }) => !made.some((intent) => intent.target === target))
    .map(({ target, change }) => ({
      seq: notInJournal,
      stepId,
      target,
      change,
      outcome: 'done',
      canUndo: true,
      undo: 'none',
      undoTaskId: null,
      undoAttempts: 0,
      taskId: nextTaskId(stepId, target, state.steps.get(stepId)?.tasks.get(target)),
    }))
}

/** Before the first undo, so that a rollback that is interrupted still knows them. */
async function recordMissed<Facts, World>(
  session: Session<Facts, World>,
  steps: readonly RollbackStep[],
): Promise<void> {
  for (const { seq, taskId, stepId, target, change } of steps.flatMap(({ intents }) => intents).toReversed()) {
    if (seq !== notInJournal) continue
    const about = { taskId, stepId, target }
    const undo = undoNote(changeStep(session, stepId).operation.undo)
    const intent = await session.journal.append({ kind: 'intent', ...about, change, undo })
    await session.journal.append({ kind: 'done', ...about, intent: intent.seq })
  }
}

/**
 * Undoes the run's changes, with a journal record before each undo: in reverse order, unless the context has a way back. Continues a
 * rollback that was interrupted. While nodes are down or changes are stuck, it undoes what is safe without them, and stops.
 * @param to id of the step whose checkpoint is kept; null undoes everything
 * @throws BlockedError: one of the changes can't be undone, or the context's check refuses. Nothing was undone
 * @throws StoppedError, FailedError, InputError as execute
 */
export async function rollback<Facts, World>(context: RunContext<Facts, World>, to: string | null): Promise<void> {
  await withSession(context, (session) => undoSteps(session, to), { inHurry: true })
}

/** As rollback, within a session. */
export async function undoSteps<Facts, World>(session: Session<Facts, World>, to: string | null): Promise<void> {
  const { context, journal, locks } = session
  const state = session.state()
  if (state.finished === 'rolled-back') return
  const wanted = rollbackSteps(context.plan, state, to)
  refuseImpossible(session, state, wanted)
  const legs = context.wayBack?.(context.plan, wanted, to) ?? wanted.map(({ stepId }) => ({ stepId }))
  const course: Course = { command: rollbackTowards(to), behind: new Set(), stuck: new Map(), hasAgreed: false }
  const slow = locks.unlocked
  await renew(session, (target) => !slow.includes(target), 'note')
  const check = (down: readonly Target[] | null) =>
    context.checkRollback?.(
      session.state(),
      wanted.flatMap(({ intents }) => intents),
      down,
    )
  const lookAround = async (): Promise<Down> => {
    const down = await awaitSlowNodes(session, slow)
    await check([...down.keys()])
    return down
  }
  const left = (some: readonly Leg[]) => withIntents(session, some, to)
  const atFirst = left(legs)
  const urgent = atFirst.slice(0, urgentCount(atFirst))
  const known = acts(urgent) ? undefined : await lookAround()
  // What is urgent has waited for a slow node once already.
  if (known === undefined && slow.length === 0) await check(null)
  if (known !== undefined && state.direction === 'forward') refuseIfAllWaits(atFirst, known, course.command)
  if (state.direction !== 'rollback' || state.rollbackTo !== to) {
    const { user, host } = context.locks.owner
    await journal.append({ kind: 'rollback-started', to, operator: `${user}@${host}` })
  }
  await recordMissed(session, wanted)
  const shown = firstLegs(atFirst).map(({ stepId, intents }) => ({ stepId, targets: targetsOf(intents) }))
  context.emit({ kind: 'rollback-started', runId: context.runId, to, steps: shown })
  const undoInTurn = async (some: readonly Leg[]) => {
    for (const leg of some) {
      const [now] = leg.after !== undefined && isInForce(session.state(), leg.after) ? [] : left([leg])
      if (now !== undefined && !(await undoLeg(session, course, now))) return
    }
  }
  await undoInTurn(urgent)
  const down = known ?? (await lookAround())
  for (const name of down.keys()) course.behind.add(name)
  if (down.size > 0)
    context.emit({ kind: 'nodes-down', nodes: [...down].map(([name, { message }]) => ({ name, error: message })) })
  await undoInTurn(atFirst.slice(urgent.length))
  await stopIfLeft(session, course, left(legs), [...down.keys()])
  const refusals = to === null ? await locks.releaseLeftovers() : []
  if (refusals.length > 0) {
    const reason = ['every change is undone, but a lock of this run is left', ...refusals].join('\n')
    await stopRun(session, reason, context.plan.steps[0]?.stepId ?? '', `When that is repaired: ${course.command}`)
  }
  await journal.append({ kind: 'rollback-finished', to })
  context.emit({ kind: 'rollback-finished', to })
}

/** Lists what is left, and why. @throws StoppedError */
async function stopIfLeft<Facts, World>(
  session: Session<Facts, World>,
  { behind, stuck, command }: Course,
  left: readonly Undoing[],
  down: readonly Target[],
): Promise<void> {
  const [first] = left
  if (first === undefined) return
  const lines = firstLegs(left).flatMap(({ stepId, intents }) =>
    targetsOf(intents).flatMap((target) => {
      const why = stuck.get(stuckKey({ stepId, target }))
      return why === undefined ? [] : `${stepId}${target === CLUSTER ? '' : ` on ${target}`}: ${why}`
    }),
  )
  const rest =
    behind.size > 0 ? `the rest of the rollback waits for ${[...behind].join(', ')}` : 'the rollback is not complete'
  const gone = behind.size > 0 ? await deletion(session) : null
  const repair = lines.length === 0 && down.length > 0 ? whenBack(down, command) : `When that is repaired: ${command}`
  const reason = [`${rest}. Left ${leftText(left)}`, ...lines, ...(gone ? [gone.message] : [])].join('\n')
  await stopRun(session, reason, first.stepId, gone ? `${gone.context.next}: ${command}` : repair)
}

/** @param slow nodes that were not locked when the rollback began */
async function awaitSlowNodes<Facts, World>(session: Session<Facts, World>, slow: readonly Target[]): Promise<Down> {
  const down = await awaitLocks(session)
  await renew(session, (target) => slow.includes(target) && !session.locks.unlocked.includes(target), 'note')
  await noteUnrenewed(session, [...down.keys()])
  return down
}

/** Those of the legs whose steps still have changes in force. */
function withIntents<Facts, World>(session: Session<Facts, World>, legs: readonly Leg[], to: string | null): Undoing[] {
  const steps = new Map(rollbackSteps(session.context.plan, session.state(), to).map((step) => [step.stepId, step]))
  return legs.flatMap((leg) => {
    const { intents = [] } = steps.get(leg.stepId) ?? {}
    if (intents.length === 0) return []
    const { operation, undoWhileDown } = changeStep(session, leg.stepId)
    // Another step that undoes a lost one knows its operation, but not its place.
    const whileDown = leg.whileDown ?? (session.steps.has(leg.stepId) ? undoWhileDown : undefined)
    return { ...leg, intents, acts: 'run' in operation.undo, ...(whileDown && { whileDown }) }
  })
}

/** Throws before anything is undone, and says what is possible instead. */
function refuseImpossible<Facts, World>(
  session: Session<Facts, World>,
  state: RunState,
  steps: readonly RollbackStep[],
): void {
  for (const { stepId, title, intents } of steps) {
    const { undo } = changeStep(session, stepId).operation
    if (!('impossible' in undo)) continue
    throw new BlockedError(`${title} (${targetsOf(intents).join(', ')}) can't be rolled back: ${undo.impossible}`, {
      step: stepId,
      nextCommand: nextCommandText(state),
    })
  }
}
