import { BlockedError, InputError, messageOf } from '../base/errors.ts'
import { checkpointName } from './checkpoint-name.ts'
import { renew, retire } from './earlier-releases/renewal.ts'
import { FindingsError } from './gate-step.ts'
import { agreedHarms } from './harms.ts'
import { idInRun, joinedPlan } from './joined-runs.ts'
import { letGo } from './let-go.ts'
import { CLUSTER, type Plan, type PlannedStep, undoNote } from './model.ts'
import { nextCommandText, reachableCheckpoints, rollbackTowards, toListCheckpoints } from './next-commands.ts'
import { StoppedError } from './operator.ts'
import { inReverseOrder } from './reverse-order.ts'
import { inRounds } from './rounds.ts'
import type { Down } from './rounds-model.ts'
import { awaitLocks, changeStep, type RunContext, type Session, stateOfAll, stopRun, withSession } from './session.ts'
import { changesInForce, type IntentState, isInForce, type RunState } from './state.ts'
import { newTask, note } from './task.ts'
import { countAsUndone, type RollbackStep, targetsOf } from './undo.ts'

/** A move has about a hundred checkpoints, and `status` knows which of them matter. */
const mostListed = 10

/**
 * The steps that a rollback undoes, the last one first: every change after the checkpoint that is not undone, whatever
 * its outcome. Pure, so that the operator can see it before it happens.
 * @param to id of the step whose checkpoint is kept; null undoes everything
 * @throws InputError when `to` is not a checkpoint of this run
 */
export function rollbackSteps(plan: Plan, state: RunState, to: string | null): readonly RollbackStep[] {
  if (to !== null && !state.checkpoints.includes(to)) {
    const known = reachableCheckpoints(state).map(checkpointName)
    const listed = known.length > mostListed ? toListCheckpoints : `It can go back to: ${known.join(', ')}`
    const next = known.length === 0 ? nextCommandText(state) : listed
    throw new InputError(`--to ${checkpointName(to)} is not a checkpoint of this run`, { next })
  }
  const kept = to === null ? 0 : plan.steps.findIndex((step) => step.stepId === to) + 1
  const steps: RollbackStep[] = []
  for (const planned of plan.steps.slice(kept).toReversed()) {
    const { stepId, title } = planned
    const made = changesInForce(state, stepId).toSorted((a, b) => b.seq - a.seq)
    const intents = planned.gained && steps.length > 0 ? [...missedIntents(planned, made), ...made] : made
    if (intents.length > 0) steps.push({ stepId, title, intents })
  }
  return steps
}

const notInJournal = -1
const missed = { seq: notInJournal, outcome: 'done', canUndo: true, undo: 'none' } as const

/** What a step that acts only on rollback would have noted, if the runbook had had it when the run passed its place. */
function missedIntents({ stepId, tasks }: PlannedStep, made: readonly IntentState[]): IntentState[] {
  return tasks
    .filter(({ target }) => !made.some((intent) => intent.target === target))
    .map(({ target, change }) => ({ ...missed, stepId, target, change }))
}

/** Before the first undo, so that a rollback that is interrupted still knows them. */
async function recordMissed(session: Session, steps: readonly RollbackStep[]): Promise<void> {
  for (const { seq, stepId, target, change } of steps.flatMap(({ intents }) => intents).toReversed()) {
    if (seq !== notInJournal) continue
    const about = newTask(session, stepId, target)
    const undo = undoNote(changeStep(session, stepId).operation.undo)
    const intent = await session.journal.append({ kind: 'intent', ...about, change, undo })
    await session.journal.append({ kind: 'done', ...about, intent: intent.seq })
  }
}

/**
 * Undoes the run's changes: in rounds if the context has them, and else in reverse order. Continues a rollback that was interrupted.
 * While nodes are down, it undoes what is safe without them, and stops.
 * @param to id of the step whose checkpoint is kept; null undoes everything
 * @throws BlockedError: one of the changes can't be undone, or a harm is not accepted. Only what was urgent was undone
 * @throws WorseError: the rollback has finished, and the cluster is worse off than before the run
 * @throws StoppedError, FailedError, InputError as execute
 */
export async function rollback(context: RunContext, to: string | null): Promise<void> {
  await withSession(context, (session) => undoSteps(session, to), { inHurry: true })
}

/** As rollback, within a session. @param isAutomatic it takes back what has just failed, so no finding stops it */
export async function undoSteps(session: Session, to: string | null, { isAutomatic = false } = {}): Promise<void> {
  const { context, journal, locks } = session
  const state = session.state()
  if (state.finished === 'rolled-back') return
  const all = [session, ...session.later]
  /** A later run keeps nothing. */
  const stepsOf = (one: Session) => rollbackSteps(one.context.plan, one.state(), one === session ? to : null)
  for (const one of all) refuseImpossible(one, stepsOf(one))
  const plan = joinedPlan(
    context.plan,
    session.later.map((one) => one.context),
  )
  const wanted = rollbackSteps(plan, stateOfAll(session), to)
  const [command, slow] = [rollbackTowards(to), locks.unlocked]
  const rounds = context.rounds?.(plan, stateOfAll(session), to, context.emit)
  await renew(session, (target) => !slow.includes(target), 'note')
  const undone = wanted.flatMap(({ intents }) => intents)
  const lookAround = async (): Promise<Down> => {
    const down = await awaitLocks(session)
    await renew(session, (target) => slow.includes(target) && !locks.unlocked.includes(target), 'note')
    const findings = (await context.checkRollback?.(stateOfAll(session), undone, [...down.keys()], to)) ?? []
    const agreed = isAutomatic ? [] : await agreedHarms(findings, context.operator, command)
    await context.goAheadDespite?.(findings, agreed)
    for (const { accept, detail } of findings)
      if (accept)
        await note(session, { stepId: idInRun(wanted[0]?.stepId ?? ''), target: CLUSTER }, `harm ${detail}`, detail)
    return new Map([...down].map(([name, error]) => [name, messageOf(error.cause ?? error)]))
  }
  const begin = async (): Promise<void> => {
    const { user, host } = context.locks.owner
    const started = { kind: 'rollback-started', operator: `${user}@${host}` } as const
    const later = session.later.map((one) => one.context.runId)
    if (state.direction !== 'rollback' || state.rollbackTo !== to || state.takesAlong.length !== later.length)
      await journal.append({ ...started, to, ...(later.length > 0 && { later }) })
    for (const one of session.later)
      if (one.state().direction !== 'rollback' || one.state().rollbackTo !== null)
        await one.journal.append({ ...started, to: null })
    for (const one of all) await recordMissed(one, stepsOf(one))
    const shown = rounds?.order.flatMap((id) => wanted.find(({ stepId }) => stepId === id) ?? []) ?? wanted
    const steps = shown.map(({ stepId, intents }) => ({ stepId: idInRun(stepId), targets: targetsOf(intents) }))
    context.emit({ kind: 'rollback-started', runId: context.runId, to, steps })
  }
  const undoAll = async (): Promise<void> => {
    if (!rounds) return await inReverseOrder(session, wanted, await lookAround(), command, begin)
    const urgent = rounds.urgent(slow)
    const down = urgent === null ? await lookAround() : undefined
    const sayWhatIsDone = (error: unknown): never => {
      const isDone = urgent?.kind === 'act' && !urgent.actions.some(({ stepId }) => isInForce(session.state(), stepId))
      if (!isDone || !(error instanceof FindingsError)) throw error
      const done = 'The switch back is made already. Nothing else was undone.'
      throw new FindingsError(error.head, error.findings, error.context, [done])
    }
    await begin()
    await inRounds(session, rounds, command, async () => down ?? (await lookAround().catch(sayWhatIsDone)))
    // The rounds have seen their goal. What is left needs no undo, or has gone with the undo of another step.
    for (const one of all)
      for (const intent of stepsOf(one).flatMap(({ intents }) => intents))
        if (intent.seq !== notInJournal) await countAsUndone(one, intent)
  }
  await undoAll().catch(async (error: unknown) => {
    // It has done all that it can without a node.
    if (error instanceof StoppedError && !context.interrupts.stop.aborted) await retire(session)
    throw error
  })
  await retire(session)
  const refusals = to === null ? await locks.releaseOptional() : []
  if (refusals.length > 0) {
    const reason = ['every change is undone, but a lock of this run is left', ...refusals].join('\n')
    await stopRun(session, reason, undefined, `When that is repaired: ${command}`)
  }
  for (const one of session.later) await one.journal.append({ kind: 'rollback-finished', to: null })
  const [worse] = session.worse.values()
  await journal.append({ kind: 'rollback-finished', to, ...(worse && { findings: [...worse.findings] }) })
  context.emit({ kind: 'rollback-finished', to })
  await letGo(session)
  if (worse) throw worse
}

/** Throws before anything is undone, and says what is possible instead. */
function refuseImpossible(session: Session, steps: readonly RollbackStep[]): void {
  for (const { stepId, title, intents } of steps) {
    const { undo } = changeStep(session, stepId).operation
    if (!('impossible' in undo)) continue
    throw new BlockedError(`${title} (${targetsOf(intents).join(', ')}) can't be rolled back: ${undo.impossible}`, {
      step: stepId,
      nextCommand: nextCommandText(session.state()),
    })
  }
}
