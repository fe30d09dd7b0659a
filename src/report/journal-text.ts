import { visible } from '../base/visible.ts'
import type { Plan } from '../engine/model.ts'
import type { JournalEntry } from '../engine/records.ts'

/** What a journal says, as a person follows it: one line for each step, target and end. null: nothing to tell. */
export function journalLine(plan: Plan, entry: JournalEntry): string | null {
  const said = textOf(plan, entry)
  return said === null ? null : `${entry.time.slice(11, 19)}  ${visible(said)}`
}

function textOf({ steps }: Plan, entry: JournalEntry): string | null {
  const titleOf = (id: string) => steps.find(({ stepId }) => stepId === id)?.title ?? id
  switch (entry.kind) {
    case 'step-started':
      return `${titleOf(entry.stepId)} (${entry.stepId})`
    case 'skipped':
      return `skipped: ${titleOf(entry.stepId)}`
    case 'done':
      return `  ${entry.target}: done`
    case 'undo-intent':
      return `  ${entry.target}: undoing ${entry.stepId}`
    case 'undone':
      return `  ${entry.target}: ${entry.stepId} is undone`
    case 'failed':
    case 'undo-failed':
      return `  ${entry.target}: failed: ${entry.error}`
    case 'noted':
      return `  ${entry.target}: ${entry.message}`
    case 'resumed':
      return 'resumed'
    case 'rollback-started':
      return entry.to === null ? 'rollback' : `rollback to ${entry.to}`
    case 'stopped':
      return `stopped: ${entry.reason}`
    case 'run-finished':
      return 'the run is finished'
    case 'rollback-finished':
      return 'the rollback is finished'
    default:
      return null
  }
}

/** Whether a command has ended with this entry: nothing follows until somebody types the next one. */
export const isEnd = ({ kind }: JournalEntry): boolean =>
  kind === 'stopped' || kind === 'run-finished' || kind === 'rollback-finished'
