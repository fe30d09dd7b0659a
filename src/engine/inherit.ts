/** Takes over another run's work. The new journal begins with the steps that were found done. */
import { formats } from './formats.ts'
import { type JournalStore, openJournal } from './journal.ts'
import { digestOf } from './json.ts'
import type { Clock, Plan, Target } from './model.ts'
import type { JournalRecord } from './records.ts'

/** What is found of one step of the plan. */
export interface FoundStep {
  stepId: string
  /** Planned changes that are in force. Those in doubt may be half made: a resume looks at them, and a rollback undoes them. */
  tasks: { target: Target; isInDoubt: boolean }[]
  /** `passed`: it has a checkpoint. `again`: it has one, and a resume runs it even so. */
  place: 'passed' | 'again' | 'ahead'
}

interface Inheritance {
  runId: string
  plan: Plan
  operator: string
  /** In the plan's order. */
  found: readonly FoundStep[]
  /** They come last. */
  records: readonly JournalRecord[]
  /** The other run was being rolled back. */
  isRollback?: boolean | undefined
}

/** The bytes of that journal. Store them at once: a part would hide changes from a rollback. */
export async function inheritedJournal(
  { runId, plan, operator, found, records, isRollback }: Inheritance,
  clock: Clock,
): Promise<Uint8Array> {
  const lines: Uint8Array[] = []
  const { journal } = await openJournal(journalInMemory(lines), clock)
  const { id: planId, runbook, params, toolVersion } = plan
  const identity = { runId, planId, planDigest: digestOf(plan), runbook, params, operator }
  await journal.append({ kind: 'run-started', ...identity, format: formats.journal, toolVersion })
  for (const { stepId, tasks, place } of found) {
    const planned = plan.steps.find((step) => step.stepId === stepId)
    const isSkipped = place === 'passed' && tasks.length === 0
    await journal.append(isSkipped ? { kind: 'skipped', stepId, by: 'take-over' } : { kind: 'step-started', stepId })
    for (const { target, isInDoubt } of tasks) {
      const change = planned?.tasks.find((task) => task.target === target)?.change
      if (planned?.undo === undefined || change === undefined) throw new Error(`${stepId} has no task on ${target}`)
      const about = { taskId: `${stepId}_${target}`, stepId, target }
      const { seq } = await journal.append({ kind: 'intent', ...about, change, undo: planned.undo })
      if (!isInDoubt) await journal.append({ kind: 'done', ...about, intent: seq })
    }
    if (place !== 'ahead') await journal.append({ kind: 'checkpoint', stepId })
    if (place === 'again') await journal.append({ kind: 'step-started', stepId })
  }
  for (const record of records) await journal.append(record)
  if (isRollback) await journal.append({ kind: 'rollback-started', to: null, operator })
  return Buffer.concat(lines)
}

export const journalInMemory = (lines: Uint8Array[]): JournalStore => ({
  name: 'the journal of a take-over',
  read: async () => Buffer.concat(lines),
  append: async (line) => void lines.push(line),
  cut: () => Promise.reject(new Error('a journal in memory is never torn')),
})
