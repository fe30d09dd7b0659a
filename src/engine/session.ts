import { BlockedError, FailedError, InputError, messageOf } from '../base/errors.ts'
import { toolVersion } from '../base/version.ts'
import { continued, undoerOf } from './earlier-releases/steps.ts'
import type { Emit } from './events.ts'
import type { AboutFailure } from './failure-model.ts'
import { formats, isEarlierRelease, isLaterRelease, ofLaterRelease } from './formats.ts'
import { joinedState } from './joined-runs.ts'
import { type Journal, type JournalStore, lastWriter, openJournal } from './journal.ts'
import { digestOf } from './json.ts'
import { type HeldLocks, type LockOptions, type LockOwner, takeLocks } from './lock.ts'
import {
  type ChangeStep,
  CLUSTER,
  type Clock,
  type FactsReader,
  type Finding,
  type Plan,
  type Runbook,
  type Step,
  type Target,
  type TaskContext,
} from './model.ts'
import { nextCommandText, rollbackTowards } from './next-commands.ts'
import { type Interrupts, type Operator, StoppedError, type WorseError } from './operator.ts'
import { stepsById, withChanges } from './planner.ts'
import type { Rounds } from './rounds-model.ts'
import { changesInForce, followState, hasNoChanges, type IntentState, type RunState, takenOverKey } from './state.ts'

/** The facts that record steps save in the run's folder. */
export interface RecordFiles {
  /** Durable when it resolves. `file` is relative to the run's folder. */
  save(name: string, content: unknown): Promise<{ file: string; sha256: string }>
  /** @throws InputError when the file is missing or was changed */
  load(file: string, sha256: string): Promise<unknown>
}

/** A step, or its next wave. */
export interface NextChange {
  stepId: string
  targets: readonly Target[]
  /** An earlier command has begun it. */
  isInDoubt: boolean
}

/** A note for the journal. */
export interface Retired {
  key: string
  message: string
}

/** Everything that a run needs. All its effects go through these. */
export interface RunContext<Facts = object, World = object> {
  runId: string
  /** By which nodes know the run's guards and probes, if it has taken another run over. */
  idOnNodes?: string
  plan: Plan
  /** The facts that the plan was made from. They are in the plan file. */
  initialFacts: Facts
  runbook: Runbook<Facts, World, unknown>
  /** Opened only after the locks are taken: opening may repair its last line. */
  journal: JournalStore
  records: RecordFiles
  reader: FactsReader<Facts>
  world: World
  operator: Operator
  clock: Clock
  interrupts: Interrupts
  locks: LockOptions
  emit: Emit
  /** The later runs that its rollback undoes too, the oldest first. The newest owns the locks, which it may hold already. */
  later?: readonly RunContext<Facts, World>[]
  /** The targets that have left since the plan was made. The runbook may then lack steps of their waves, which others undo. */
  goneTargets?: readonly Target[]
  /** Whether another machine could take the run over where it stands. Then it goes on only if it finds its locks. */
  canBeTakenOver?(state: RunState): boolean
  /** Removes what an earlier release has left, and must not stay. Every run begins with that, and every rollback ends with it. */
  retire?(): Promise<Retired | null>
  /** Called under the locks, before the run begins or goes on. It refuses by throwing. */
  checkWayForward?(state: RunState): Promise<void>
  /** The same just before a step with effects changes these targets. */
  checkStep?(state: RunState, next: NextChange, task: TaskContext): Promise<void>
  /**
   * What a rollback would harm, and what makes it impossible. It changes nothing.
   * @param down nodes that do not answer
   */
  checkRollback?(
    state: RunState,
    undone: readonly IntentState[],
    down: readonly Target[],
    to: string | null,
  ): Promise<readonly Finding[]>
  /** The rollback goes ahead despite these findings. @param agreed the names of the harms to which the operator has agreed */
  goAheadDespite?(findings: readonly Finding[], agreed: readonly string[]): Promise<void>
  /** For a rollback that has a goal. null: it undoes the steps in reverse order, and a failure ends it. */
  rounds?(plan: Plan, state: RunState, to: string | null, emit: Emit): Rounds | null
  /** Called just before a step that makes a rollback slower. @throws FindingsError */
  lastCheck?(task: TaskContext): Promise<void>
  /** What is going on in the whole cluster, and may clear any blocker. */
  inProgress?: {
    /** A gate reads these too before it gives up. */
    reads: readonly string[]
    /** @param read the families that were just read */
    find(facts: Facts, read: readonly string[]): string | undefined
  }
  /** What to do first when a check has failed, as a sentence. null: nothing is safer than to stay. */
  safeWayBack?(state: RunState): string | null
  /** What stops the way forward at once, whichever step has read these facts. */
  obstacle?(facts: Facts, state: RunState, stepId: string): Promise<BlockedError | null>
  /** null: the step's own error says all. */
  aboutFailure?(state: RunState, stepId: string): AboutFailure | null
  /** The time so far that counts against no task's limit. It only grows. */
  excusedMs?(): number
  /** Nodes that have left the cluster, if the run can go on without them. */
  deletedTargets?(state: RunState): Promise<Target[]>
}

/** A run while a process works on it: the locks are held, the journal is open and checked. */
export interface Session {
  /** Its plan is the one that this release carries on: see earlier-releases/steps.ts. */
  readonly context: RunContext
  readonly journal: Journal
  readonly locks: HeldLocks
  /** Of `context.later`. They share the locks. */
  readonly later: readonly Session[]
  /** The runbook's steps by id. It may have lost some since an earlier release made the plan. */
  readonly steps: ReadonlyMap<string, Step>
  /** The latest facts: read, or predicted from changes that were made. */
  facts: object
  /** The gates that come next, if `facts` were read for them too. */
  readFor: readonly string[]
  /** When this process last passed `lastCheck`. */
  checkedMs?: number
  /** The places whose locks are in the journal. */
  recordedLocks: readonly string[]
  /** By step, what its last undo has found. A rollback reports it when it has finished. */
  readonly worse: Map<string, WorseError>
  state(): RunState
}

/**
 * Takes the locks, opens the journal and calls `work`. Releases the locks when the run has finished, was rolled back,
 * or has changed nothing. An unfinished run keeps them: a cluster between two networks must not be changed by another
 * operator.
 * @param inHurry `work` begins as soon as some nodes are locked, and must call `awaitLocks` before it needs the others
 */
export async function withSession<Result>(
  context: RunContext,
  work: (session: Session) => Promise<Result>,
  { inHurry = false } = {},
): Promise<Result> {
  const locks = await takeLocks((context.later?.at(-1) ?? context).locks, inHurry ? context.clock : undefined)
  let session: Session | null = null
  const stopRequested = (): void => {
    context.emit({ kind: 'stop-requested' })
    // When the journal fails, the run notices it at its next record.
    session?.journal.append({ kind: 'stop-requested' }).catch(() => undefined)
  }
  context.interrupts.stop.addEventListener('abort', stopRequested, { once: true })
  let result: Result
  try {
    session = await openSession(context, locks)
    await refuseIfTakenOver(session)
    result = await work(session)
  } catch (error) {
    // The operator must see what ended the run, not a lock that could not be released.
    if (mayRelease(session && stateOfAll(session), locks)) await locks.release().catch(() => undefined)
    throw (error instanceof FailedError && session && (await deletion(session, error))) || error
  } finally {
    context.interrupts.stop.removeEventListener('abort', stopRequested)
  }
  if (mayRelease(stateOfAll(session), locks)) await releaseAtTheEnd(locks, session.state())
  return result
}

/** Who has broken the run's locks has changed the cluster, and the journal knows nothing of that. */
async function refuseIfTakenOver(session: Session): Promise<void> {
  const { context, journal, locks, state } = session
  // One that takes another over has had no locks before.
  const hadLocks = journal.entries.some((entry) => entry.kind === 'lock-taken' && entry.nonce !== locks.nonce)
  if (locks.wasKept || !hadLocks || !context.canBeTakenOver?.(state())) return
  await awaitLocks(session)
  if (locks.wasKept) return
  const message = `run ${context.runId} was taken over from another machine, so this machine's record of it is out of date`
  const stepId = state().checkpoints.at(-1) ?? ''
  await journal.append({ kind: 'noted', stepId, target: CLUSTER, key: takenOverKey, message })
  throw new BlockedError(`${message}. Nothing was changed`, {
    next: 'Run migrate resume or migrate rollback. Both commands first read from the cluster how far the move has got',
  })
}

/**
 * null: no node is known to be deleted.
 * @param failure what has gone wrong meanwhile
 */
export async function deletion({ context, state }: Session, failure?: FailedError): Promise<FailedError | null> {
  const deleted = (await context.deletedTargets?.(state())) ?? []
  if (deleted.length === 0) return null
  const [gone, them] = [`the cluster no longer has ${deleted.join(', ')}`, deleted.length === 1 ? 'it' : 'them']
  const { direction, rollbackTo } = state()
  const command = direction === 'forward' ? nextCommandText(state()) : rollbackTowards(rollbackTo)
  const message = failure?.message.includes(gone) ? failure.message : [failure?.message ?? [], gone].flat().join('\n')
  return new FailedError(
    message,
    { ...failure?.context, next: `Take ${them} out of the inventory`, nextCommand: command },
    failure,
  )
}

/** Call it on the way forward, when facts were read. */
export async function refuseObstacle(session: Session, stepId: string): Promise<void> {
  const obstacle = await session.context.obstacle?.(session.facts, session.state(), stepId)
  if (!obstacle) return
  await session.journal.append({ kind: 'stopped', reason: `blocked: ${obstacle.message}` })
  obstacle.context.step ??= stepId
  throw obstacle
}

async function releaseAtTheEnd(locks: HeldLocks, state: RunState): Promise<void> {
  try {
    // If a connection was lost, the second attempt makes a new one.
    await locks.release().catch(() => locks.release())
  } catch (cause) {
    const ended = state.finished === 'done' ? 'the run has finished' : 'the rollback is done'
    const message = `${ended}, but a lock could not be released: ${messageOf(cause)}`
    if (state.finished === null) throw new FailedError(message, { nextCommand: nextCommandText(state) }, cause)
    const next = `The next run from this folder takes the lock over automatically. On another machine, add --break-lock ${locks.nonce}`
    throw new FailedError(message, { code: 'lock-left', next }, cause)
  }
}

function mayRelease(state: RunState | null, locks: HeldLocks): boolean {
  if (state === null) return locks.tookOver === null
  return state.finished !== null || state.isTakenOver || hasNoChanges(state)
}

async function openSession(context: RunContext, locks: HeldLocks): Promise<Session> {
  const { plan, runbook, runId } = context
  const { journal, torn } = await openJournal(context.journal, context.clock)
  const state = followState(journal.entries)
  const before = state()
  const planDigest = digestOf(plan)
  checkIdentity(context, before, planDigest, journal)
  const later = [plan.toolVersion, lastWriter(journal.entries)].find(isLaterRelease)
  if (later !== undefined) throw ofLaterRelease(`run ${runId}`, later)
  const phases = runbook.phases(runbook.parseParams(plan.params), context.initialFacts)
  const steps = stepsById(phases)
  const { plan: carriedOn, ...changes } = continued(plan, phases, context.initialFacts)
  for (const { stepId, kind } of plan.steps) {
    if (steps.get(stepId)?.kind === kind || changes.lost.includes(stepId) || context.goneTargets?.length) continue
    throw new InputError(`step ${stepId} (${kind}) of the plan is not in runbook ${runbook.name}`, {
      next: `Use migrate ${plan.toolVersion}, which made this plan`,
    })
  }
  checkChanges(journal, plan, steps)
  const resumed = before.runId !== null
  context.emit({ kind: 'run-started', runId, plan: carriedOn, resumed })
  if (isEarlierRelease(plan.toolVersion))
    context.emit({ kind: 'release-changed', from: plan.toolVersion, to: toolVersion(), ...changes })
  if (torn !== null) context.emit({ kind: 'journal-mended', line: torn.line, asideName: torn.asideName })
  const operator = `${context.locks.owner.user}@${context.locks.owner.host}`
  const writer = { operator, format: formats.journal, toolVersion: toolVersion() }
  if (resumed) {
    await journal.append({ kind: 'resumed', ...writer })
  } else {
    const { id: planId, params } = plan
    const { name } = runbook
    await journal.append({ kind: 'run-started', runId, planId, planDigest, runbook: name, params, ...writer })
  }
  const { nonce, tookOver, broke, places, unasked } = locks
  if (broke !== null) await recordBroken(journal, broke)
  await journal.append({ kind: 'lock-taken', nonce, places, unasked, ...(tookOver && { tookOver: tookOver.nonce }) })
  context.emit({ kind: 'lock-taken', places, unasked, tookOver: tookOver !== null })
  const facts = factsSoFar(context, steps, before)
  const sessions: Session[] = []
  for (const one of context.later ?? []) {
    // On the screen, only one run begins.
    const opened = await openSession({ ...one, emit() {} }, locks)
    sessions.push({ ...opened, context: { ...opened.context, emit: one.emit } })
  }
  return {
    context: { ...context, plan: carriedOn },
    journal,
    locks,
    later: sessions,
    steps,
    facts,
    readFor: [],
    recordedLocks: places,
    worse: new Map(),
    state,
  }
}

/** The state of the run, joined with those of the later runs. */
export const stateOfAll = ({ state, later }: Session): RunState =>
  joinedState(
    state(),
    later.map((one) => ({ runId: one.context.runId, state: one.state() })),
  )

function checkIdentity(
  { runId, plan, runbook }: RunContext,
  before: RunState,
  planDigest: string,
  journal: Journal,
): void {
  if (plan.runbook !== runbook.name) {
    throw new InputError(`plan ${plan.id} belongs to runbook ${plan.runbook}, not ${runbook.name}`)
  }
  if (before.runId !== null && before.runId !== runId) {
    throw new InputError(`${journal.name} belongs to run ${before.runId}, not ${runId}`)
  }
  if (before.planDigest !== null && before.planDigest !== planDigest) {
    throw new InputError(`run ${runId} was started with plan ${before.planId}, not with this plan (${plan.id})`, {
      next: `To use another plan, first end this run: ${nextCommandText(before)}`,
    })
  }
}

/** The journal may be from somebody else, or changed by hand: its digests prove nothing. */
function checkChanges({ name, entries }: Journal, plan: Plan, steps: ReadonlyMap<string, Step>): void {
  for (const entry of entries) {
    if (entry.kind !== 'intent') continue
    const issue = undoerOf(plan, steps, entry.stepId)?.operation.undoUses?.safeParse(entry.change).error?.issues[0]
    if (issue !== undefined)
      throw new InputError(`${name}:${entry.seq + 1}: ${['change', ...issue.path].join('.')}: ${issue.message}`, {
        next: "The run's journal was changed after it was written. Restore it from a copy.",
      })
  }
}

const recordBroken = (journal: Journal, { nonce, runId, user }: LockOwner) =>
  journal.append({ kind: 'lock-broken', nonce, runId, user })

/**
 * Waits for the places that were slow when the session began in a hurry.
 * @returns the nodes that do not answer, with why
 */
export async function awaitLocks(session: Session): Promise<ReadonlyMap<Target, FailedError>> {
  const { context, journal, locks, state } = session
  if (locks.awaited.length > 0) context.emit({ kind: 'locks-awaited', places: locks.awaited })
  const down = await locks.settle()
  const { broke } = locks
  if (broke !== null && !state().brokenRuns.has(broke.runId)) await recordBroken(journal, broke)
  await recordLaterLocks(session)
  return down
}

async function recordLaterLocks(session: Session): Promise<void> {
  const { context, journal, locks, recordedLocks } = session
  const places = locks.places.filter((place) => !recordedLocks.includes(place))
  if (places.length === 0) return
  session.recordedLocks = [...recordedLocks, ...places]
  await journal.append({ kind: 'lock-taken', nonce: locks.nonce, places, unasked: [] })
  context.emit({ kind: 'lock-taken', places, unasked: [], tookOver: false })
}

/** Call it before changing these targets: some may not have answered when the locks were taken. */
export async function lockTargets(session: Session, targets: readonly Target[]): Promise<void> {
  await session.locks.lockMissing(targets, session.state().brokenRuns)
  await recordLaterLocks(session)
}

/** The initial facts, with the run's changes so far predicted. */
export function factsSoFar(context: RunContext, steps: ReadonlyMap<string, Step>, state: RunState): object {
  const made = [...state.steps.keys()].flatMap((id) =>
    changesInForce(state, id).filter((one) => one.outcome === 'done'),
  )
  return withChanges(context.initialFacts, steps, made)
}

/** The steps that the plan has after this one. undefined: the runbook has lost that step. */
export function stepsAfter({ context, steps }: Session, id: string) {
  const ids = context.plan.steps.map(({ stepId }) => stepId)
  return ids.slice(ids.indexOf(id) + 1).map((one) => steps.get(one))
}

/** The step that undoes the changes of this one. */
export function changeStep(session: Session, stepId: string): ChangeStep {
  const step = undoerOf(session.context.plan, session.steps, stepId)
  if (step !== undefined) return step
  throw lostStep(session, stepId)
}

export function lostStep({ context }: Session, stepId: string): InputError {
  return new InputError(`step ${stepId} of the journal is not in runbook ${context.runbook.name}`, {
    next: `Use migrate ${context.plan.toolVersion}, which started this run`,
  })
}

/** Stops the run because the operator asked for it: exit 4. */
export async function stopRun(
  { context, journal, state }: Session,
  reason: string,
  stepId: string | undefined,
  next = nextCommandText(state()),
): Promise<never> {
  await journal.append({ kind: 'stopped', reason })
  context.emit({ kind: 'stopped', reason })
  throw new StoppedError(reason, { ...(stepId !== undefined && { step: stepId }), next })
}
