import { BlockedError, FailedError, InputError, MigrateError, messageOf } from '../base/errors.ts'
import { allEnded } from './all-ended.ts'
import { checkWithin } from './check-within.ts'
import { faultPoint } from './fault-point.ts'
import { isEarlierRelease } from './formats.ts'
import { type Difference, differences, type Json, shortJson } from './json.ts'
import {
  type ChangeStep,
  type PlannedStep,
  type PlannedTask,
  type RunningWave,
  type Target,
  type TaskContext,
  undoNote,
} from './model.ts'
import { nextCommandText, rollbackCommand } from './next-commands.ts'
import type { StepAnswer } from './operator.ts'
import { factsSoFar, lockTargets, type NextChange, refuseObstacle, type Session, stopRun } from './session.ts'
import { isInForce, notUndone, type TaskState } from './state.ts'
import { endOnTrouble, newTask, recordTrouble, runTask, type TaskTrouble, type Trouble } from './task.ts'
import { wavesOf } from './waves.ts'

/** The change that a target needs now, by its latest facts. */
interface Job {
  target: Target
  change: unknown
}

/** Asks the operator, reads the facts again, and makes the change on every target of the step. */
export async function runChangeStep(
  session: Session,
  planned: PlannedStep,
  step: ChangeStep,
): Promise<'done' | 'rollback'> {
  const { context, journal } = session
  const open = targetsOf(planned).filter((target) => taskOf(session, step.id, target)?.status !== 'done')
  const isUnfinished = open.some((target) => hasBegun(taskOf(session, step.id, target)))
  const mayChange = [...planned.tasks.map(({ target }) => target), ...(planned.unread ?? [])]
  const hasWork = isUnfinished || mayChange.some((target) => open.includes(target))
  if (hasWork && !step.operation.actsOnlyOnRollback) {
    const answer = await ask(session, planned)
    if (answer === 'rollback') return 'rollback'
    if (answer === 'stop') await stopRun(session, `stopped before: ${planned.title}`, step.id)
    if (answer === 'skip') {
      await journal.append({ kind: 'skipped', stepId: step.id, by: context.locks.owner.user })
      context.emit({ kind: 'step-skipped', stepId: step.id })
      return 'done'
    }
    // A question may have waited for hours, and another machine may have gone on.
    await session.locks.mustHold()
  }
  await journal.append({ kind: 'step-started', stepId: step.id })
  context.emit({ kind: 'step-started', step: planned })
  if (hasWork) await checkFirst(session, step, open)
  await runWaves(session, planned, step, open)
  return 'done'
}

/** A check that is not older serves a step with `checksFirst` too. */
const freshMs = 30_000
const checkLimitMs = 5 * 60_000

/** The run may have rested for days since its last gate, and a resume does not repeat that. */
async function checkFirst(
  session: Session,
  { id, title, pointOfNoReturn, checksFirst }: ChangeStep,
  [target]: readonly Target[],
): Promise<void> {
  const { lastCheck, clock } = session.context
  // A restart that was interrupted is finished first. The check would wait for its node.
  const isUntouched = !isInForce(session.state(), id)
  const isStale = clock.nowMs() - (session.checkedMs ?? Number.NEGATIVE_INFINITY) > freshMs
  if (!lastCheck || target === undefined || !(pointOfNoReturn !== undefined || (checksFirst && isUntouched && isStale)))
    return
  await checkWithin(
    session,
    { stepId: id, title, target, timeoutMs: checkLimitMs, what: 'the check before the first change' },
    lastCheck,
  )
  session.checkedMs = clock.nowMs()
}

async function ask(session: Session, planned: PlannedStep): Promise<StepAnswer> {
  const { context } = session
  const taskOn = (target: Target) => taskOf(session, planned.stepId, target)
  const canSkip = planned.skippable !== undefined && !targetsOf(planned).map(taskOn).some(hasBegun)
  const tasks = targetsOf(planned).map((target) => ({ target, status: taskOn(target)?.status ?? 'pending' }))
  context.emit({ kind: 'step-asked', step: planned })
  const canRollBack = rollbackCommand(session.state()) === 'migrate rollback'
  const answer = await context.operator.confirm(planned, { canSkip, canRollBack, tasks })
  if (answer === 'skip' && !canSkip) throw new InputError(`step ${planned.stepId} can't be skipped`)
  context.emit({ kind: 'step-answered', stepId: planned.stepId, answer })
  return answer
}

/** Compares every target of a wave with the plan before it changes the first one. When a task fails, the others still finish. */
async function runWaves(
  session: Session,
  planned: PlannedStep,
  step: ChangeStep,
  open: readonly Target[],
): Promise<void> {
  // Its order and its waves are for the rollback. Now no task changes what the next one reads.
  const isNote = step.operation.actsOnlyOnRollback === true
  if (isNote && open.length > 0) await readFacts(session, step, open)
  const start = {
    left: open,
    begun: open.filter((target) => hasBegun(taskOf(session, step.id, target))),
    doneCount: targetsOf(planned).length - open.length,
    isRollback: false,
  }
  for await (const wave of wavesOf(session, isNote ? { ...step, waves: undefined } : step, start)) {
    if (!isNote) await readFacts(session, step, wave.targets)
    await checkEffects(session, step, wave.targets)
    const jobs: Job[] = []
    for (const target of wave.targets) {
      const job = await findJob(session, planned, step, target)
      if (job !== null) jobs.push(job)
    }
    // Between tasks the run can stop at once: nothing has to be finished first.
    if (session.context.interrupts.stop.aborted) await stopRun(session, `stopped during: ${planned.title}`, step.id)
    const ends = await allEnded(
      jobs.map(async (job) => ({ target: job.target, trouble: await makeChange(session, step, job, wave) })),
    )
    await endOnTrouble(session, step.id, planned.title, ends.filter(isTrouble))
  }
}

async function checkEffects(
  session: Session,
  { id: stepId, title, effects, operation }: ChangeStep,
  targets: readonly Target[],
): Promise<void> {
  const { checkStep } = session.context
  const target = effects && targets.find((one) => operation.diff(session.facts, one) !== null)
  if (!checkStep || !target) return
  const isInDoubt = targets.some((one) => hasBegun(taskOf(session, stepId, one)))
  const check = { stepId, title, target, timeoutMs: checkLimitMs, what: 'the check of the rules' }
  await checkWithin(session, check, (task) => checkStep(session.state(), { stepId, targets, isInDoubt }, task))
}

const isTrouble = (end: { target: Target; trouble: Trouble | null }): end is TaskTrouble => end.trouble !== null

/** Locks the targets and reads their facts again. */
async function readFacts(session: Session, step: ChangeStep, targets: readonly Target[]): Promise<void> {
  const { reads } = step.operation
  const { reader } = session.context
  await lockTargets(session, targets)
  try {
    session.facts = await reader.read(reads, targets, session.facts)
    const problem = reader.problem(session.facts, reads)
    if (problem !== null) throw new FailedError(problem)
  } catch (error) {
    if (!(error instanceof MigrateError)) throw error
    throw new FailedError(
      `${step.title}: the change was not made, because the current state could not be read: ${messageOf(error)}`,
      { ...error.context, step: step.id, nextCommand: nextCommandText(session.state()) },
      error,
    )
  }
  await refuseObstacle(session, step.id)
}

/**
 * Finds the change that the target needs now, and compares it with the plan. null: no change needed. What this run
 * itself left half done is not drift: the rest is a new change with its own intent, and a rollback undoes both.
 */
async function findJob(session: Session, planned: PlannedStep, step: ChangeStep, target: Target): Promise<Job | null> {
  const { context, journal } = session
  const task = taskOf(session, step.id, target)
  const plannedTask = planned.tasks.find((candidate) => candidate.target === target)
  const change = step.operation.diff(session.facts, target)
  if (hasBegun(task)) {
    context.emit({ kind: 'task-in-doubt', stepId: step.id, target })
    if (change !== null) return { target, change }
    await verifyFoundDone(session, planned, step, task)
    return null
  }
  if (change === null) {
    if (plannedTask !== undefined) await recordFoundDone(session, step, target)
    return null
  }
  // The plan has no change to compare with.
  if (planned.unread?.includes(target)) return { target, change }
  const fingerprint = step.operation.fingerprint(change)
  const moved = fingerprint === null ? [] : driftOf(session, step, target, plannedTask, fingerprint)
  if (moved.length === 0) return { target, change }
  context.emit({ kind: 'drift', stepId: step.id, target, moved })
  const answer = await context.operator.drift(planned, target, moved)
  await journal.append({ kind: 'drift', stepId: step.id, target, what: moved, answer })
  if (answer === 'accept') return { target, change }
  throw new BlockedError(`${planned.title}: ${target} has changed since the plan was made: ${shorten(moved)}`, {
    host: target,
    step: step.id,
    next: 'Undo what has changed since the plan was made',
    nextCommand: nextCommandText(session.state()),
  })
}

/**
 * An earlier release may have put the same change in other words. That is no drift: so the change is also compared with the one
 * that this release finds in the plan's facts.
 */
function driftOf(
  { context, steps, state }: Session,
  { operation }: ChangeStep,
  target: Target,
  planned: PlannedTask | undefined,
  now: Json,
): Difference[] {
  if (operation.mayShrink && isPartOf(planned?.fingerprint, now)) return []
  const moved = differences(planned?.fingerprint, now)
  if (moved.length === 0 || planned === undefined || !isEarlierRelease(context.plan.toolVersion)) return moved
  const expected = operation.diff(factsSoFar(context, steps, state()), target)
  return expected === null ? moved : differences(operation.fingerprint(expected), now)
}

const isPartOf = (whole: Json | undefined, part: Json): boolean =>
  Array.isArray(whole) && Array.isArray(part) && part.every((one) => whole.includes(one))

function shorten(moved: readonly Difference[]): string {
  const shown = moved.slice(0, 3).map(({ path, before, now }) => `${path}: ${shortJson(before)} → ${shortJson(now)}`)
  return [...shown, ...(moved.length > 3 ? [`and ${moved.length - 3} more`] : [])].join('; ')
}

async function recordFoundDone(session: Session, step: ChangeStep, target: Target, intent?: number): Promise<void> {
  const about = { stepId: step.id, target, ...(intent === undefined ? {} : { intent }) }
  await session.journal.append({ kind: 'found-done', ...about })
  session.context.emit({ kind: 'task-found-done', stepId: step.id, target })
}

/** A task that was in doubt or failed needs no further change. It counts as done only after it was verified. */
async function verifyFoundDone(
  session: Session,
  planned: PlannedStep,
  step: ChangeStep,
  task: TaskState,
): Promise<void> {
  const last = notUndone(task).at(-1)
  if (last === undefined) return
  const { target, seq, change } = last
  const about = newTask(session, step.id, target)
  const trouble = await runTask(session, { ...about, timeoutMs: step.timeoutMs }, (context) =>
    verify(session, step, { target, change }, context),
  )
  if (trouble === null) return await recordFoundDone(session, step, target, seq)
  await recordTrouble(session, 'failed', { ...about, intent: seq }, trouble)
  await endOnTrouble(session, step.id, planned.title, [{ target, trouble }])
}

/** A new look at the cluster would take about as long. The first one was just before the task. */
const justNowMs = 2_000

function withRules({ context, state }: Session, next: NextChange, task: TaskContext): TaskContext {
  let checkedMs = context.clock.nowMs()
  async function checkRules(): Promise<void> {
    if (context.clock.nowMs() - checkedMs <= justNowMs) return
    await context.checkStep?.(state(), next, task)
    checkedMs = context.clock.nowMs()
  }
  return { ...task, checkRules }
}

/** Intent, apply, verify, done. Returns what went wrong, after it was written to the journal. */
export async function makeChange(
  session: Session,
  step: ChangeStep,
  job: Job,
  wave: RunningWave,
): Promise<Trouble | null> {
  const { context, journal } = session
  const { operation, timeoutMs } = step
  const { target, change } = job
  const about = newTask(session, step.id, target)
  const undo = undoNote(operation.undo)
  const { seq: intent } = await journal.append({ kind: 'intent', ...about, change, undo })
  const { summary } = operation.render(change)
  const startedMs = context.clock.nowMs()
  context.emit({ kind: 'task-started', ...about, summary, timeoutMs })
  const trouble = await runTask(session, { ...about, timeoutMs, wave }, async (given) => {
    const task = withRules(session, { stepId: step.id, targets: [target], isInDoubt: false }, given)
    faultPoint('task.beforeApply', step.id)
    await operation.apply(context.world, target, change, task)
    faultPoint('task.afterApply', step.id)
    await verify(session, step, job, task)
  })
  if (trouble !== null) {
    await recordTrouble(session, 'failed', { ...about, intent }, trouble)
    return trouble
  }
  await journal.append({ kind: 'done', ...about, intent })
  session.facts = operation.predict(session.facts, target, change)
  context.emit({ kind: 'task-done', stepId: step.id, target, durationMs: context.clock.nowMs() - startedMs })
  return null
}

async function verify(
  { context }: Session,
  step: ChangeStep,
  { target, change }: Job,
  task: TaskContext,
): Promise<void> {
  faultPoint('task.beforeVerify', step.id)
  await step.operation.verify(context.world, target, change, task)
  faultPoint('task.afterVerify', step.id)
}

function targetsOf(planned: PlannedStep): readonly Target[] {
  return planned.targets ?? planned.tasks.map(({ target }) => target)
}

function taskOf(session: Session, stepId: string, target: Target): TaskState | undefined {
  return session.state().steps.get(stepId)?.tasks.get(target)
}

/** This run has changed the target, or may have, and has not finished. */
function hasBegun(task: TaskState | undefined): task is TaskState {
  return task !== undefined && task.status !== 'done' && notUndone(task).length > 0
}
