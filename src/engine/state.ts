import { InputError } from '../base/errors.ts'
import type { Target } from './model.ts'
import type { JournalEntry } from './records.ts'

export type TaskStatus =
  'pending' | 'in-doubt' | 'done' | 'failed' | 'skipped' | 'undo-in-doubt' | 'undo-failed' | 'undone'

/** One intent of the journal: a change that was made to a target, or may have been. A rollback undoes this change. */
export interface IntentState {
  /** `seq` of its record. */
  readonly seq: number
  readonly stepId: string
  readonly target: Target
  readonly change: unknown
  readonly outcome: 'in-doubt' | 'failed' | 'done'
  /** False: nothing can bring back what was there before. */
  readonly canUndo: boolean
  readonly undo: 'none' | 'in-doubt' | 'failed' | 'undone'
}

export interface TaskState {
  readonly target: Target
  readonly status: TaskStatus
  /** In order. More than one when a resume had to make another change. */
  readonly intents: readonly IntentState[]
}

interface StepState {
  readonly stepId: string
  /** `done`: it has a checkpoint. `undone`: rolled back; a resume runs it again. */
  readonly status: 'started' | 'done' | 'skipped' | 'undone'
  readonly tasks: ReadonlyMap<Target, TaskState>
}

/** What a task recorded with TaskContext.note. */
export type Note = Omit<Extract<JournalEntry, { kind: 'noted' }>, 'kind' | 'seq' | 'prev'>

/** Facts that a record step saved. */
type SavedRecord = Pick<Extract<JournalEntry, { kind: 'recorded' }>, 'name' | 'file' | 'sha256'>

export interface RunState {
  readonly runId: string | null
  readonly planId: string | null
  readonly planDigest: string | null
  readonly startedAt: string | null
  readonly changedAt: string | null
  /** In the order in which they started. */
  readonly steps: ReadonlyMap<string, StepState>
  /** Ids of the steps with a checkpoint, in order: the values that `--to` accepts. */
  readonly checkpoints: readonly string[]
  /** By name. */
  readonly records: ReadonlyMap<string, SavedRecord>
  /** In order. */
  readonly notes: readonly Note[]
  /** `rollback` from rollback-started until rollback-finished. */
  readonly direction: 'forward' | 'rollback'
  /** The checkpoint that the current rollback keeps. null: everything is undone. */
  readonly rollbackTo: string | null
  /** The later runs that the current rollback undoes too, the oldest first. */
  readonly takesAlong: readonly string[]
  readonly finished: 'done' | 'rolled-back' | null
  /** Why the run stopped. null: its last record is another one. */
  readonly stopped: string | null
  /** Runs whose locks this run has broken. */
  readonly brokenRuns: ReadonlySet<string>
  /** Another run has broken its locks, and went on without it. */
  readonly isTakenOver: boolean
  /** It had ended, and `run` was called again, even if that changed nothing. Only a rollback that says how far to go undoes it. */
  readonly isSuperseded: boolean
  /** Whether the run can go on, and whether it can go back. For how far back, see next-commands.ts. */
  readonly next: readonly ('resume' | 'rollback')[]
}

/** Of the note that ends a run. */
export const takenOverKey = 'taken over'

/** Changes that are, or may be, in force on the target: what a rollback undoes. */
export function notUndone({ intents }: Pick<TaskState, 'intents'>): readonly IntentState[] {
  return intents.filter((intent) => intent.undo !== 'undone')
}

/** A take-over keeps the checkpoint of a step that it runs again. */
export const isPassed = ({ checkpoints, steps }: RunState, stepId: string): boolean =>
  checkpoints.includes(stepId) && steps.get(stepId)?.status !== 'started'

/** Whether a run has finished, or stands at a checkpoint. Then no step of it has failed, or is half done. */
export const isAtRest = ({ finished, direction, steps, checkpoints }: RunState): boolean =>
  finished !== null || (direction === 'forward' && [...steps.keys()].at(-1) === checkpoints.at(-1))

/** Whether a run was stopped before its first change. A rollback that has undone everything still has to end. */
export const isUntouched = (state: RunState): boolean =>
  state.finished === null && state.direction === 'forward' && hasNoChanges(state)

/** Whether none of the run's changes is in force. */
export const hasNoChanges = (state: RunState): boolean => !state.steps.keys().some((id) => isInForce(state, id))

type Draft<T> = { -readonly [K in keyof T]: T[K] }

interface TaskDraft {
  target: Target
  intents: Draft<IntentState>[]
  foundDone: boolean
  reopened: boolean
}

interface StepDraft {
  stepId: string
  status: StepState['status']
  tasks: Map<Target, TaskDraft>
  /** Its last state. null: a record has changed the step since. */
  state: StepState | null
}

/**
 * The state of a run. It follows from its journal alone.
 * @throws InputError when a record refers to an intent that is not in the journal
 */
export const foldState = (entries: readonly JournalEntry[]): RunState => followState(entries)()

/**
 * The same for a journal that grows: each call folds only the new records. A state that was returned does not change.
 * @throws as foldState, when it is called
 */
export function followState(entries: readonly JournalEntry[]): () => RunState {
  const fold = new Fold()
  let known = { records: 0, state: fold.state() }
  return () => {
    if (known.records === entries.length) return known.state
    for (const entry of entries.slice(known.records)) fold.add(entry)
    known = { records: entries.length, state: fold.state() }
    return known.state
  }
}

type Course = Pick<RunState, 'direction' | 'rollbackTo' | 'takesAlong' | 'finished'>
const forward: Course = { direction: 'forward', rollbackTo: null, takesAlong: [], finished: null }

class Fold {
  readonly #steps = new Map<string, StepDraft>()
  readonly #intents = new Map<number, Draft<IntentState>>()
  readonly #records = new Map<string, SavedRecord>()
  readonly #notes: Note[] = []
  readonly #brokenRuns = new Set<string>()
  #checkpoints: string[] = []
  #identity: Pick<RunState, 'runId' | 'planId' | 'planDigest' | 'startedAt'> = {
    runId: null,
    planId: null,
    planDigest: null,
    startedAt: null,
  }
  #last: Pick<RunState, 'changedAt' | 'stopped'> = { changedAt: null, stopped: null }
  #course: Course = forward

  add(entry: JournalEntry): void {
    this.#last = { changedAt: entry.time, stopped: entry.kind === 'stopped' ? entry.reason : null }
    switch (entry.kind) {
      case 'run-started': {
        const { runId, planId, planDigest, time } = entry
        this.#identity = { runId, planId, planDigest, startedAt: time }
        break
      }
      case 'step-started':
        this.#step(entry.stepId).status = 'started'
        break
      case 'intent': {
        const { seq, stepId, target, change } = entry
        const canUndo = !('impossible' in entry.undo)
        const intent = { seq, stepId, target, change, outcome: 'in-doubt', canUndo, undo: 'none' } as const
        this.#intents.set(seq, intent)
        const task = this.#task(stepId, target)
        task.intents.push(intent)
        task.reopened = false
        break
      }
      case 'done':
        this.#intentOf(entry).outcome = 'done'
        break
      case 'failed':
        this.#intentOf(entry).outcome = entry.inDoubt ? 'in-doubt' : 'failed'
        break
      case 'found-done': {
        const task = this.#task(entry.stepId, entry.target)
        task.reopened = false
        if (entry.intent === undefined) task.foundDone = true
        else this.#intentOf({ seq: entry.seq, intent: entry.intent }).outcome = 'done'
        break
      }
      case 'reopened':
        this.#step(entry.stepId).status = 'started'
        this.#task(entry.stepId, entry.target).reopened = true
        break
      case 'lock-broken':
        this.#brokenRuns.add(entry.runId)
        break
      case 'noted': {
        const { time, stepId, target, key, message } = entry
        this.#notes.push({ time, stepId, target, key, message })
        break
      }
      case 'skipped':
        this.#step(entry.stepId).status = 'skipped'
        break
      case 'recorded':
        this.#records.set(entry.name, { name: entry.name, file: entry.file, sha256: entry.sha256 })
        break
      case 'checkpoint': {
        const step = this.#step(entry.stepId)
        if (step.status !== 'skipped') step.status = 'done'
        // A step that was reopened keeps its place.
        if (!this.#checkpoints.includes(entry.stepId)) this.#checkpoints.push(entry.stepId)
        break
      }
      case 'run-finished':
        this.#course = { ...this.#course, finished: 'done' }
        break
      case 'rollback-started':
        this.#course = { direction: 'rollback', rollbackTo: entry.to, takesAlong: entry.later ?? [], finished: null }
        break
      case 'undo-intent':
        this.#intentOf(entry).undo = 'in-doubt'
        this.#dropCheckpoint(entry.stepId)
        break
      case 'undone':
        this.#intentOf(entry).undo = 'undone'
        break
      case 'undo-failed':
        this.#intentOf(entry).undo = entry.inDoubt ? 'in-doubt' : 'failed'
        break
      case 'rollback-finished':
        this.#rolledBack(entry.to)
        break
      // For the reader of the journal only.
      case 'resumed':
      case 'lock-taken':
      case 'phase-started':
      case 'drift':
      case 'gate-passed':
      case 'stop-requested':
      case 'stopped':
        break
    }
  }

  state(): RunState {
    const steps = new Map<string, StepState>()
    for (const step of this.#steps.values()) {
      step.state ??= stepState(step)
      steps.set(step.stepId, step.state)
    }
    const isTakenOver = this.#notes.some(({ key }) => key === takenOverKey)
    const { finished } = this.#course
    const isOver = isTakenOver || this.#identity.runId === null || finished === 'rolled-back'
    return {
      ...this.#identity,
      ...this.#last,
      ...this.#course,
      steps,
      checkpoints: [...this.#checkpoints],
      records: new Map(this.#records),
      notes: [...this.#notes],
      brokenRuns: new Set(this.#brokenRuns),
      isTakenOver,
      isSuperseded: false,
      next: isOver ? [] : finished === 'done' ? ['rollback'] : ['resume', 'rollback'],
    }
  }

  /** A resume runs all steps after the kept checkpoint again. */
  #rolledBack(to: string | null): void {
    this.#checkpoints = to === null ? [] : this.#checkpoints.slice(0, this.#checkpoints.indexOf(to) + 1)
    for (const step of this.#steps.values()) {
      if (this.#checkpoints.includes(step.stepId)) continue
      this.#step(step.stepId).status = 'undone'
      for (const task of step.tasks.values()) Object.assign(task, { foundDone: false, reopened: false })
    }
    this.#course = { ...forward, finished: to === null ? 'rolled-back' : null }
  }

  /** Once the undo of a step has begun, its checkpoint and all later ones are gone. */
  #dropCheckpoint(stepId: string): void {
    const index = this.#checkpoints.indexOf(stepId)
    if (index !== -1) this.#checkpoints = this.#checkpoints.slice(0, index)
  }

  /** A step, to change it. */
  #step(stepId: string): StepDraft {
    const step = this.#steps.getOrInsert(stepId, { stepId, status: 'started', tasks: new Map(), state: null })
    step.state = null
    return step
  }

  #task(stepId: string, target: Target): TaskDraft {
    return this.#step(stepId).tasks.getOrInsert(target, { target, intents: [], foundDone: false, reopened: false })
  }

  #intentOf({ seq, intent }: { seq: number; intent: number }): Draft<IntentState> {
    const found = this.#intents.get(intent)
    if (found === undefined)
      throw new InputError(`journal line ${seq + 1} refers to line ${intent + 1}, which is not an intent`, {
        next: "The run's journal was changed after it was written. Restore it from a copy.",
      })
    this.#step(found.stepId)
    return found
  }
}

function stepState(step: StepDraft): StepState {
  const tasks = [...step.tasks.values()].map((task): TaskState => {
    const status = step.status === 'skipped' ? 'skipped' : statusOf(task)
    return { target: task.target, status, intents: task.intents.map((intent) => ({ ...intent })) }
  })
  return { stepId: step.stepId, status: step.status, tasks: new Map(tasks.map((task) => [task.target, task])) }
}

function statusOf({ intents, foundDone, reopened }: TaskDraft): TaskStatus {
  const inForce = notUndone({ intents })
  if (inForce.some((intent) => intent.undo === 'in-doubt')) return 'undo-in-doubt'
  if (inForce.some((intent) => intent.undo === 'failed')) return 'undo-failed'
  if (reopened) return 'pending'
  const last = inForce.at(-1)
  if (last !== undefined) return last.outcome
  if (foundDone) return 'done'
  return intents.length > 0 ? 'undone' : 'pending'
}

/** The changes of this step that are, or may be, in force. */
export const changesInForce = ({ steps }: RunState, stepId: string): IntentState[] =>
  [...(steps.get(stepId)?.tasks.values() ?? [])].flatMap(notUndone)

export const isInForce = (state: RunState, stepId: string): boolean => changesInForce(state, stepId).length > 0

export const isInForceOn = ({ steps }: RunState, stepId: string, target: Target): boolean =>
  notUndone(steps.get(stepId)?.tasks.get(target) ?? { intents: [] }).length > 0
