import { BlockedError, InputError, messageOf } from '../base/errors.ts'
import { checkpointName } from './checkpoint-name.ts'
import { noteUnrenewed, renew } from './earlier-releases/renewal.ts'
import { faultPoint } from './fault-point.ts'
import { type Plan, type PlannedStep, type RunningWave, type Target, undoNote } from './model.ts'
import { nextCommandText, reachableCheckpoints, rollbackTowards } from './next-commands.ts'
import {
  acts,
  type Down,
  leftText,
  refuseIfAllWaits,
  type Undoing,
  urgentCount,
  whenBack,
  withoutNodes,
} from './nodes-down.ts'
import { awaitLocks, changeStep, lockTargets, type RunContext, type Session, stopRun, withSession } from './session.ts'
import { type IntentState, nextTaskId, nextUndoTaskId, notUndone, type RunState } from './state.ts'
import { allEnded, endOnTrouble, runTask, type TaskTrouble, type Trouble } from './task.ts'
import { wavesOf } from './waves.ts'

/** What a rollback undoes of one step. */
export interface RollbackStep {
  stepId: string
  title: string
  order: 'parallel' | 'serial'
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
    const { stepId, title, order = 'serial' } = planned
    const tasks = [...(state.steps.get(stepId)?.tasks.values() ?? [])]
    const made = tasks.flatMap(notUndone).toSorted((a, b) => b.seq - a.seq)
    const intents = planned.gained && steps.length > 0 ? [...missedIntents(planned, state, made), ...made] : made
    if (intents.length > 0) steps.push({ stepId, title, order, intents })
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
 * Undoes the run's changes in reverse order, with a journal record before each undo. Continues a rollback that was
 * interrupted. While nodes are down, it undoes what is safe without them, and stops.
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
  const command = rollbackTowards(to)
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
  const stepsLeft = () => rollbackSteps(context.plan, session.state(), to).map((step) => undoing(session, step))
  const atFirst = stepsLeft()
  const known = acts(atFirst.slice(0, urgentCount(atFirst))) ? undefined : await lookAround()
  // What is urgent has waited for a slow node once already.
  if (known === undefined && slow.length === 0) await check(null)
  if (known !== undefined && state.direction === 'forward') refuseIfAllWaits(atFirst, known, command)
  if (state.direction !== 'rollback' || state.rollbackTo !== to) {
    const { user, host } = context.locks.owner
    await journal.append({ kind: 'rollback-started', to, operator: `${user}@${host}` })
  }
  await recordMissed(session, wanted)
  const steps = stepsLeft()
  const shown = steps.map(({ stepId, intents }) => ({ stepId, targets: targetsOf(intents) }))
  context.emit({ kind: 'rollback-started', runId: context.runId, to, steps: shown })
  const urgent = urgentCount(steps)
  for (const step of steps.slice(0, urgent)) await undoStep(session, step, command)
  const down = known ?? (await lookAround())
  const names = [...down.keys()]
  if (down.size > 0)
    context.emit({ kind: 'nodes-down', nodes: [...down].map(([name, { message }]) => ({ name, error: message })) })
  for (const step of withoutNodes(steps.slice(urgent), names)) {
    await lockTargets(session, targetsOf(step.intents))
    await undoStep(session, step, command)
  }
  const left = stepsLeft()
  if (left[0] !== undefined) {
    const reason = `the rest of the rollback waits for ${names.join(', ')}. Left ${leftText(left)}`
    await stopRun(session, reason, left[0].stepId, whenBack(names, command))
  }
  await journal.append({ kind: 'rollback-finished', to })
  context.emit({ kind: 'rollback-finished', to })
}

/** @param slow nodes that were not locked when the rollback began */
async function awaitSlowNodes<Facts, World>(session: Session<Facts, World>, slow: readonly Target[]): Promise<Down> {
  const down = await awaitLocks(session)
  await renew(session, (target) => slow.includes(target) && !session.locks.unlocked.includes(target), 'note')
  await noteUnrenewed(session, [...down.keys()])
  return down
}

function undoing<Facts, World>(session: Session<Facts, World>, step: RollbackStep): RollbackStep & Undoing {
  const { operation, undoWhileDown } = changeStep(session, step.stepId)
  // Another step that undoes a lost one knows its operation, but not its place.
  const whileDown = session.steps.has(step.stepId) ? undoWhileDown : undefined
  return { ...step, acts: 'run' in operation.undo, whileDown }
}

const targetsOf = (intents: readonly IntentState[]): Target[] => [...new Set(intents.map(({ target }) => target))]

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

/** @param next the command that continues this rollback */
async function undoStep<Facts, World>(
  session: Session<Facts, World>,
  { stepId, title, order, intents }: RollbackStep,
  next: string,
): Promise<void> {
  const { stop } = session.context.interrupts
  const byTarget = Map.groupBy(intents, ({ target }) => target)
  const undoTarget = async (target: Target, wave: RunningWave): Promise<TaskTrouble[]> => {
    const own = byTarget.get(target) ?? []
    for (const intent of own) {
      if (stop.aborted) return []
      const trouble = await undoIntent(session, intent, intent === own.at(-1), wave)
      if (trouble !== null) return [{ target, trouble }]
    }
    return []
  }
  const { operation, waves, timeoutMs } = changeStep(session, stepId)
  const paced = { id: stepId, title, order, timeoutMs, waves: operation.actsOnlyOnRollback && waves }
  const tasks = [...(session.state().steps.get(stepId)?.tasks.values() ?? [])]
  const start = {
    left: [...byTarget.keys()],
    begun: targetsOf(intents.filter(({ undo }) => undo !== 'none')),
    doneCount: tasks.filter(({ status }) => status === 'undone').length,
    isRollback: true,
  }
  for await (const wave of wavesOf(session, paced, start, next)) {
    const troubles = await allEnded(wave.targets.map((target) => undoTarget(target, wave)))
    await endOnTrouble(session, stepId, `undo of "${title}"`, troubles.flat(), next)
    if (stop.aborted) await stopRun(session, `rollback stopped during: ${title}`, stepId, next)
  }
}

/**
 * Undoes the change that the journal holds. Returns what went wrong, after it was written to the journal.
 * @param isLast no other change of its step is left on its target
 */
async function undoIntent<Facts, World>(
  session: Session<Facts, World>,
  intent: IntentState,
  isLast: boolean,
  wave: RunningWave,
): Promise<Trouble | null> {
  const { context, journal } = session
  const { stepId, target, change, seq } = intent
  const { operation, timeoutMs, undoWhileDown } = changeStep(session, stepId)
  const { undo } = operation
  // refuseImpossible has ruled out the last one.
  const how = 'how' in undo ? undo.how : 'notNeeded' in undo ? undo.notNeeded : undo.impossible
  const taskId = nextUndoTaskId(intent)
  const about = { taskId, stepId, target, intent: seq }
  await journal.append({ kind: 'undo-intent', ...about })
  context.emit({ kind: 'undo-started', stepId, target, taskId, how, timeoutMs })
  const startedMs = context.clock.nowMs()
  const limits = { timeoutMs, down: session.locks.unlocked, copesWithDown: undoWhileDown !== undefined }
  const trouble = await runTask(session, { stepId, target, wave, ...limits }, async (task) => {
    faultPoint('task.beforeUndo', stepId)
    if ('run' in undo) await undo.run(context.world, target, change, task)
    if ('run' in undo && isLast) await undo.verify?.(context.world, target, change, task)
    faultPoint('task.afterUndo', stepId)
  })
  if (trouble === null) {
    await journal.append({ kind: 'undone', ...about })
    context.emit({ kind: 'undo-done', stepId, target, durationMs: context.clock.nowMs() - startedMs })
  } else if (trouble.kind !== 'abandoned') {
    const error = messageOf(trouble.error)
    const inDoubt = trouble.kind === 'in-doubt'
    await journal.append({ kind: 'undo-failed', ...about, error, inDoubt })
    context.emit({ kind: 'undo-failed', stepId, target, error, inDoubt })
  }
  return trouble
}
