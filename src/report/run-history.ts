import type { Plan } from '../engine/model.ts'
import type { JournalEntry } from '../engine/records.ts'
import { rollbackOnlyIds } from './plan-summary.ts'

/** How a task or its rollback ended on one target. */
export type TaskEnd = 'done' | 'failed' | 'in-doubt' | 'undone' | 'undo-failed' | 'running'

/** One attempt at a task, from its intent to its outcome. */
interface TaskTry {
  stepId: string
  target: string
  end: TaskEnd
  startMs: number
  /** In doubt: when it was checked, or the end of the journal. Running: now. */
  endMs: number
  error: string | null
}

/** One pass through a step. There are several after a resume or a rollback to a checkpoint. */
interface StepTry {
  stepId: string
  phaseId: string
  startMs: number
  endMs: number
  /** `open`: it did not reach its checkpoint. */
  end: 'done' | 'skipped' | 'open' | 'running'
}

/** The time between two commands (run, resume, rollback), in which no entry was written. */
export interface Pause {
  fromMs: number
  untilMs: number
  /** Why the run had stopped. null: the process was killed, or its machine failed. */
  reason: string | null
}

export interface RunHistory {
  fromMs: number
  untilMs: number
  tasks: TaskTry[]
  steps: StepTry[]
  pauses: Pause[]
}

/**
 * The journal as spans of time: what was done where, and when the run was paused.
 * @param nowMs the time, while the run goes on. null: it does not
 */
export function runHistory(plan: Plan, journal: readonly JournalEntry[], nowMs: number | null = null): RunHistory {
  const at = (entry: JournalEntry | undefined) => (entry === undefined ? 0 : Date.parse(entry.time))
  const untilMs = nowMs ?? at(journal.at(-1))
  const shown = journal.filter(isShown(plan))
  const history = {
    fromMs: at(journal[0]),
    untilMs,
    tasks: taskTries(shown, untilMs),
    steps: stepTries(plan, shown),
    pauses: pausesOf(journal),
  }
  if (nowMs !== null) markRunning(history)
  return history
}

/** On the way forward, a step that acts only on rollback does nothing that people need to see. */
export function isShown(plan: Plan): (entry: JournalEntry) => boolean {
  const rollbackOnly = rollbackOnlyIds(plan)
  const forward = ['step-started', 'intent', 'done', 'checkpoint']
  return (entry) => !(forward.includes(entry.kind) && 'stepId' in entry && rollbackOnly.has(entry.stepId ?? ''))
}

/** What the present command has begun and not ended goes on. Before it, a task that did not end has an unknown result. */
function markRunning({ untilMs, tasks, steps, pauses }: RunHistory): void {
  const sinceMs = pauses.at(-1)?.untilMs ?? 0
  for (const task of tasks)
    if (task.end === 'in-doubt' && task.endMs === untilMs && task.startMs >= sinceMs) task.end = 'running'
  const step = steps.at(-1)
  if (step?.end === 'open' && step.startMs >= sinceMs) Object.assign(step, { end: 'running', endMs: untilMs })
}

/** Duration without the pauses. */
export function activeMs({ fromMs, untilMs, pauses }: RunHistory): number {
  return pauses.reduce((left, pause) => left - (pause.untilMs - pause.fromMs), untilMs - fromMs)
}

function taskTries(journal: readonly JournalEntry[], untilMs: number): TaskTry[] {
  const tries: TaskTry[] = []
  /** By step and target: a target has one task at a time. */
  const open = new Map<string, TaskTry>()
  const begin = ({ stepId, target, time }: About) => {
    const one: TaskTry = { stepId, target, end: 'in-doubt', startMs: Date.parse(time), endMs: untilMs, error: null }
    const before = open.get(`${stepId} ${target}`)
    // Begun again or rolled back: how the earlier attempt ended stays unknown.
    if (before !== undefined) before.endMs = one.startMs
    open.set(`${stepId} ${target}`, one)
    tries.push(one)
  }
  const finish = ({ stepId, target, time }: About, end: TaskEnd, error: string | null = null) => {
    const one = open.get(`${stepId} ${target}`)
    if (one === undefined) return
    Object.assign(one, { end, endMs: Date.parse(time), error })
    open.delete(`${stepId} ${target}`)
  }
  for (const entry of journal) {
    switch (entry.kind) {
      case 'intent':
      case 'undo-intent':
        begin(entry)
        break
      case 'done':
      case 'undone':
        finish(entry, entry.kind)
        break
      case 'failed':
      case 'undo-failed':
        finish(entry, entry.inDoubt ? 'in-doubt' : entry.kind, entry.error)
        break
      case 'found-done':
        // It is done, but the time is unknown.
        finish(entry, 'in-doubt')
        break
    }
  }
  return tries
}

interface About {
  stepId: string
  target: string
  time: string
}

function stepTries(plan: Plan, journal: readonly JournalEntry[]): StepTry[] {
  const phaseOf = new Map(plan.steps.map(({ stepId, phaseId }) => [stepId, phaseId]))
  const tries: StepTry[] = []
  const begin = (stepId: string, nowMs: number, end: StepTry['end']) =>
    tries.push({ stepId, phaseId: phaseOf.get(stepId) ?? '', startMs: nowMs, endMs: nowMs, end })
  for (const entry of journal) {
    const nowMs = Date.parse(entry.time)
    const last = tries.at(-1)
    if (entry.kind === 'step-started') begin(entry.stepId, nowMs, 'open')
    else if (entry.kind === 'skipped') begin(entry.stepId, nowMs, 'skipped')
    else if ('stepId' in entry && entry.stepId === last?.stepId && last.end === 'open') {
      last.endMs = nowMs
      if (entry.kind === 'checkpoint') last.end = 'done'
    }
  }
  return tries
}

/** Every command that continues a run writes `resumed` first. The time before that entry is a pause. */
function pausesOf(journal: readonly JournalEntry[]): Pause[] {
  return journal.flatMap((entry, index): Pause | [] => {
    const before = journal[index - 1]
    if (entry.kind !== 'resumed' || before === undefined) return []
    const reason = whyPaused(journal.slice(0, index))
    return { fromMs: Date.parse(before.time), untilMs: Date.parse(entry.time), reason }
  })
}

/** Why nothing was written for a while after these entries. null: migrate was killed, or its machine failed. */
function whyPaused(entries: readonly JournalEntry[]): string | null {
  const last = entries.at(-1)
  // The journal of a take-over opens with what was found, and its first command resumes that.
  const isInherited = entries.some((entry) => entry.kind === 'skipped' && entry.by === 'take-over')
  if (isInherited && entries.every(({ kind }) => kind !== 'resumed')) return 'the move was taken over'
  if (last?.kind === 'stopped') return last.reason
  if (last?.kind === 'failed' || last?.kind === 'undo-failed') return 'a step failed'
  if (last?.kind === 'drift') return 'something had changed since the plan was made'
  if (last?.kind === 'run-finished') return 'the run was finished'
  if (last?.kind === 'rollback-finished') return 'the rollback was finished'
  return null
}
