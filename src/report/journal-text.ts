import { visible } from '../base/visible.ts'
import type { Plan } from '../engine/model.ts'
import type { JournalEntry } from '../engine/records.ts'

/** What a journal says, as a person follows it: one line for each step, target and end. null: nothing to tell. */
export function journalLine(plan: Plan, entry: JournalEntry): string | null {
  const said = routineText(plan, entry) ?? notableText(plan, entry)
  return said === null ? null : `${entry.time.slice(11, 19)}  ${'target' in entry ? '  ' : ''}${visible(said)}`
}

export const titleOf = ({ steps }: Plan, id: string) => steps.find(({ stepId }) => stepId === id)?.title ?? id

function routineText(plan: Plan, entry: JournalEntry): string | null {
  if (entry.kind === 'step-started') return `${titleOf(plan, entry.stepId)} (${entry.stepId})`
  if (entry.kind === 'done') return `${entry.target}: done`
  if (entry.kind === 'undo-intent') return `${entry.target}: undoing ${entry.stepId}`
  return entry.kind === 'undone' ? `${entry.target}: ${entry.stepId} is undone` : null
}

/** Starts and ends, failures, differences from the plan, skipped steps. */
export function notableText(plan: Plan, entry: JournalEntry): string | null {
  const task = 'target' in entry ? `${entry.target}: ${titleOf(plan, entry.stepId)}` : ''
  switch (entry.kind) {
    case 'run-started':
    case 'resumed':
      return `${entry.kind === 'resumed' ? 'resumed' : 'started'} by ${entry.operator}`
    case 'lock-taken':
      return entry.unasked.length === 0 ? null : `not locked, for want of an answer: ${entry.unasked.join(', ')}`
    case 'lock-broken':
      return `took over the lock of ${entry.user}'s run ${entry.runId}`
    case 'skipped':
      return `skipped by ${entry.by}: ${titleOf(plan, entry.stepId)}`
    case 'failed':
    case 'undo-failed':
      return `${task}: ${entry.kind === 'failed' ? '' : 'rollback: '}${entry.inDoubt ? 'unknown result' : 'failed'}: ${entry.error}`
    case 'found-done':
      return entry.intent === undefined
        ? null
        : `${task}: had an unknown result, and a later check showed that it was done`
    case 'reopened':
      return `${task}: a later check found that this step must run again`
    case 'drift':
      return `${task}: changed since the plan was made (${entry.what.map(({ path }) => path).join(', ')}); the operator's answer: ${entry.answer}`
    case 'noted':
      return `${entry.target}: ${entry.message}`
    case 'rollback-started':
      return `${entry.operator} started a rollback ${entry.to === null ? 'of everything' : `to ${entry.to}`}`
    case 'stopped':
      return `stopped: ${entry.reason}`
    case 'run-finished':
    case 'rollback-finished':
      return `the ${entry.kind === 'run-finished' ? 'run' : 'rollback'} is finished`
    default:
      return null
  }
}

/** Whether a command has ended with this entry: nothing follows until somebody types the next one. */
export const isEnd = ({ kind }: JournalEntry): boolean =>
  kind === 'stopped' || kind === 'run-finished' || kind === 'rollback-finished'
