/** Runs one part of the gate, and keeps its verdict whatever happens in it. */
import { duration } from '../../src/base/duration.ts'
import { messageOf } from '../../src/base/errors.ts'
import type { Part, PartFigures } from './result.ts'

export interface Judged {
  problems: readonly string[]
  figures?: PartFigures
}

export interface PlannedPart extends Pick<Part, 'id' | 'title'> {
  stages?: readonly string[]
  /** Each runs, also after one before it has failed or thrown. */
  checks: readonly (() => Promise<Judged>)[]
}

export const verdictLine = ({ title, problems, tookMs }: Part): string =>
  `${problems.length === 0 ? 'passed' : 'FAILED'}  ${title} (${duration(tookMs)})`

export const verdictText = (part: Part): string =>
  [verdictLine(part), ...part.problems.map((problem) => problem.replaceAll(/^/gm, '        '))].join('\n')

export async function runPart({ id, title, stages = [], checks }: PlannedPart): Promise<Part> {
  const startedMs = Date.now()
  const part: Part = { id, title, stages: [...stages], tookMs: 0, problems: [], figures: {} }
  for (const check of checks) {
    const { problems, figures } = await check().catch((error: unknown): Judged => ({ problems: [messageOf(error)] }))
    part.problems.push(...problems)
    Object.assign(part.figures, figures)
  }
  return { ...part, tookMs: Date.now() - startedMs }
}
