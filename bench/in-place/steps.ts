/** The steps of an operator's newest run, by its journal. */
import { readFileSync } from 'node:fs'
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

/** Each lasts from the checkpoint before it to its own. The first one begins at `beganMs`. */
export function stepsOf(operator: Operator, beganMs: number): StepSpan[] {
  const lines = readFileSync(join(operator.newestRun() ?? '', 'journal.jsonl'), 'utf8')
    .trimEnd()
    .split('\n')
  const steps: StepSpan[] = []
  let phase = ''
  for (const { kind, time, stepId = '', phaseId } of lines.map((line) => entrySchema.parse(JSON.parse(line)))) {
    phase = phaseId ?? phase
    if (kind === 'checkpoint')
      steps.push({ id: stepId, phase, fromMs: steps.at(-1)?.untilMs ?? beganMs, untilMs: Date.parse(time) })
  }
  return steps
}
