/** The steps of an operator's newest run, by its journal. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import type { Operator } from '../../test/lab/support/default-k3s/operator.ts'

export interface StepSpan {
  id: string
  phase: string
  fromMs: number
  untilMs: number
}

const entrySchema = z.object({
  kind: z.string(),
  time: z.string(),
  stepId: z.string().optional(),
  phaseId: z.string().optional(),
})

/** While the run is at work, the last line of its journal may be incomplete. */
function entriesOf(operator: Operator): z.infer<typeof entrySchema>[] {
  const file = join(operator.newestRun() ?? operator.home, 'journal.jsonl')
  const lines = existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : []
  return lines.map((line) => entrySchema.parse(JSON.parse(line)))
}

/** When the run, or its rollback, last worked on one of these steps. null: it has not. */
export function lastWorkMs(operator: Operator, ids: RegExp): number | null {
  const last = entriesOf(operator).findLast(({ stepId = '' }) => ids.test(stepId))
  return last === undefined ? null : Date.parse(last.time)
}

/** The step that a rollback was undoing at that time. */
export function undoneAt(operator: Operator, atMs: number): string | undefined {
  const last = entriesOf(operator).findLast(({ kind, time }) => kind.startsWith('undo') && Date.parse(time) <= atMs)
  return last?.kind === 'undo-intent' ? last.stepId : undefined
}

/** From the run's last resume before this checkpoint until that checkpoint. null: it has not passed it. */
export function workedMs(operator: Operator, stepId: string): number | null {
  const entries = entriesOf(operator)
  const at = entries.findLastIndex((entry) => entry.kind === 'checkpoint' && entry.stepId === stepId)
  const [start, end] = [entries.slice(0, at).findLast(({ kind }) => kind === 'resumed'), entries[at]]
  return start && end ? Date.parse(end.time) - Date.parse(start.time) : null
}

/** Each lasts from the checkpoint before it to its own. The first one begins at `beganMs`. */
export function stepsOf(operator: Operator, beganMs: number): StepSpan[] {
  const steps: StepSpan[] = []
  let phase = ''
  for (const { kind, time, stepId = '', phaseId } of entriesOf(operator)) {
    phase = phaseId ?? phase
    if (kind === 'checkpoint')
      steps.push({ id: stepId, phase, fromMs: steps.at(-1)?.untilMs ?? beganMs, untilMs: Date.parse(time) })
  }
  return steps
}
