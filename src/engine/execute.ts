import { BlockedError, FailedError } from '../base/errors.ts'
import { toolVersion } from '../base/version.ts'
import { runChangeStep } from './change-step.ts'
import { renew, retire } from './earlier-releases/renewal.ts'
import { afterFailure } from './failure.ts'
import { faultPoint } from './fault-point.ts'
import { loadRecords, runGate } from './gate-step.ts'
import { letGo } from './let-go.ts'
import { type ChangeStep, CLUSTER, type PlannedStep, type RecordStep, type Step } from './model.ts'
import { rollbackTowards } from './next-commands.ts'
import { undoSteps } from './rollback.ts'
import { awaitLocks, lostStep, type RunContext, type Session, stepsAfter, stopRun, withSession } from './session.ts'
import { isInForce, isPassed } from './state.ts'
import { note } from './task.ts'

/** `rolled-back`: the operator chose it at a question, or the run was rolled back before. Any other end is an error. */
export type RunEnd = 'finished' | 'rolled-back'

/**
 * Starts the run, or continues it where its journal ends. Does nothing when the run has ended.
 * @param until id of the step at whose checkpoint it stops
 * @throws BlockedError a check or drift stops the run, or another operator holds the lock (exit 3)
 * @throws StoppedError the operator stopped it; `migrate resume` continues (exit 4)
 * @throws FailedError a task failed, or the journal can't be written (exit 1)
 * @throws InputError plan, journal and runbook do not belong together (exit 2)
 */
export async function execute(context: RunContext, until?: string): Promise<RunEnd> {
  return await withSession(context, (session) => runSteps(session, until))
}

/** Continues the run or its rollback, whichever was interrupted. Throws as execute. */
export async function resume(context: RunContext, until?: string): Promise<RunEnd> {
  const work = async (session: Session): Promise<RunEnd> => {
    const { direction, rollbackTo } = session.state()
    if (direction === 'forward') return await runSteps(session, until)
    await undoSteps(session, rollbackTo)
    return 'rolled-back'
  }
  return await withSession(context, work, { inHurry: true })
}

/** Of the note at the step after which a run leaves out its stages. One record says so, which holds for every resume too. */
const lastStageKey = 'last stage'

/** Finishes the run without the stages after this step. Throws as execute. */
export async function finishAfter(context: RunContext, stepId: string, why: string): Promise<RunEnd> {
  return await withSession(context, async (session) => {
    await note(session, { stepId, target: CLUSTER }, lastStageKey, why)
    return await runSteps(session, undefined)
  })
}

/** The way forward needs every node. Those that answer get their renewals even so. */
async function requireNodes(session: Session): Promise<void> {
  const down = await awaitLocks(session)
  await renew(session, (target) => !session.locks.unlocked.includes(target), 'end')
  const [first] = down.values()
  if (first !== undefined) throw first
}

const runSteps = (session: Session, until: string | undefined): Promise<RunEnd> =>
  goForward(session, until)
    .catch((error: unknown) => afterFailure(session, error))
    .catch(async (error: unknown) => {
      // Without a step, it has refused to begin, and says that nothing was changed.
      if ((error instanceof FailedError || error instanceof BlockedError) && error.context.step) await letGo(session)
      throw error
    })

async function goForward(session: Session, until: string | undefined): Promise<RunEnd> {
  const { context, journal } = session
  const state = session.state()
  if (state.direction === 'rollback') {
    throw new BlockedError(`run ${context.runId} is being rolled back`, {
      nextCommand: rollbackTowards(state.rollbackTo),
    })
  }
  if (state.finished !== null) return state.finished === 'done' ? 'finished' : 'rolled-back'
  await requireNodes(session)
  await retire(session)
  await context.checkWayForward?.(state)
  const { steps } = context.plan
  const reached = steps.findLastIndex(({ stepId }) => (state.steps.get(stepId)?.status ?? 'undone') !== 'undone')
  const wanted = until === undefined ? steps : steps.slice(0, steps.findIndex(({ stepId }) => stepId === until) + 1)
  const lastStage = state.notes.find(({ key }) => key === lastStageKey)?.stepId
  const lastStageAt = steps.findIndex(({ stepId }) => stepId === lastStage)
  let phaseId: string | null = null
  for (const [index, planned] of wanted.entries()) {
    // A step that was reopened has a checkpoint, and has still to end.
    if (isPassed(state, planned.stepId) && !isReliedOn(session, planned.stepId)) continue
    // The run was past this place before the runbook gained the step.
    if (planned.gained && index < reached) continue
    if (planned.stage && lastStageAt !== -1 && index > lastStageAt) continue
    if (context.interrupts.stop.aborted) {
      const next = steps.slice(index).find(({ stepId }) => !actsOnlyOnRollback(session.steps.get(stepId))) ?? planned
      await stopRun(session, `stopped before: ${next.title}`, next.stepId)
    }
    if (planned.phaseId !== phaseId) {
      await journal.append({ kind: 'phase-started', phaseId: planned.phaseId })
      phaseId = planned.phaseId
    }
    if ((await runStep(session, planned, wanted)) === 'rollback') {
      await undoSteps(session, null)
      return 'rolled-back'
    }
    faultPoint('step.beforeCheckpoint', planned.stepId)
    await journal.append({ kind: 'checkpoint', stepId: planned.stepId })
    context.emit({ kind: 'checkpoint', stepId: planned.stepId })
    faultPoint('step.afterCheckpoint', planned.stepId)
  }
  if (until !== undefined) {
    const step = session.steps.get(until)
    const isPast = reached >= wanted.length
    const next = step?.kind === 'gate' && !isPast ? step.nextCommand : undefined
    await stopRun(session, `stopped at the checkpoint ${until}, as asked`, until, next)
  }
  await journal.append({ kind: 'run-finished' })
  context.emit({ kind: 'run-finished' })
  return 'finished'
}

/** Whether this step is a precondition of a change that has not begun. What it saw for an earlier command may be days old. */
function isReliedOn(session: Session, stepId: string): boolean {
  const { steps, state } = session
  const gate = steps.get(stepId)
  if (gate?.kind !== 'gate' || !gate.isPrecondition) return false
  const next = stepsAfter(session, stepId).find((step) => step?.kind === 'change' && step.effects)
  return next !== undefined && !isInForce(state(), next.id) && !state().checkpoints.includes(next.id)
}

const actsOnlyOnRollback = (step: Step | undefined): boolean =>
  step?.kind === 'change' && step.operation.actsOnlyOnRollback === true

async function runStep(
  session: Session,
  planned: PlannedStep,
  wanted: readonly PlannedStep[],
): Promise<'done' | 'rollback'> {
  const step = session.steps.get(planned.stepId)
  // A step of an earlier release that the runbook no longer needs. One that is half done can't be left so.
  if (step === undefined && isInForce(session.state(), planned.stepId)) throw lostStep(session, planned.stepId)
  if (step === undefined) return await skip(session, planned.stepId)
  if (step.kind === 'change' && isNeedless(session, step, wanted))
    return await skip(session, step.id, step.supersededBy)
  if (step.kind === 'change') return await runChangeStep(session, planned, step)
  await session.journal.append({ kind: 'step-started', stepId: planned.stepId })
  session.context.emit({ kind: 'step-started', step: planned })
  if (step.kind === 'gate') await runGate(session, planned, step)
  if (step.kind === 'record') await runRecord(session, step)
  return 'done'
}

/** @param wanted the steps up to the one at which the run shall stop */
const isNeedless = (
  { context, state }: Session,
  { id, supersededBy }: ChangeStep,
  wanted: readonly PlannedStep[],
): boolean =>
  !context.operator.mayStop && wanted.some(({ stepId }) => stepId === supersededBy) && !isInForce(state(), id)

async function skip(session: Session, stepId: string, supersededBy?: string): Promise<'done'> {
  await session.journal.append({ kind: 'skipped', stepId, by: `migrate ${toolVersion()}` })
  session.context.emit({ kind: 'step-skipped', stepId, ...(supersededBy && { supersededBy }) })
  return 'done'
}

/** Reads facts and saves them: first the file, then the journal record with its digest. */
async function runRecord(session: Session, step: RecordStep): Promise<void> {
  const { context, journal } = session
  // It tries the same paths as the records before it, but not as one that it replaces.
  const { [step.saveAs]: _replaced, ...earlier } = await loadRecords(session)
  const gate = gateThatCovers(session, step)
  session.facts = await context.reader.read(gate?.reads ?? step.reads, 'all', session.facts, earlier)
  faultPoint('record.beforeSave', step.id)
  const { file, sha256 } = await context.records.save(step.saveAs, session.facts)
  faultPoint('record.afterSave', step.id)
  await journal.append({ kind: 'recorded', stepId: step.id, name: step.saveAs, file, sha256 })
  context.emit({ kind: 'recorded', stepId: step.id, name: step.saveAs, file })
  session.readFor = gate ? [gate.id] : []
}

/** The next step, if it is a gate that would read all of the record again. One reading serves both. */
function gateThatCovers(session: Session, { id, reads }: RecordStep) {
  const [next] = stepsAfter(session, id)
  const isPlain = next?.kind === 'gate' && next.targets === undefined && next.preflight !== true
  return isPlain && reads.every((one) => next.reads.includes(one)) ? next : null
}
