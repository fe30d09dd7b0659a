import { visible } from '../base/visible.ts'
import type { Left } from '../evidence/diagnosis/left-by-run.ts'
import { coloursOf, paragraph, type TextOptions } from './table.ts'

/** What a run has left that hurts, followed by an empty line. Neighbours share their command, which is not wrapped. */
export function leftText(left: readonly Left[], { colour, width }: TextOptions): string[] {
  if (left.length === 0) return []
  const { bold, red } = coloursOf(colour)
  const lines = left.flatMap(({ detail, command }, at) => [
    ...paragraph(visible(detail), width, '  - '),
    ...(left[at + 1]?.command === command ? [] : [`    To fix it: ${visible(command)}`]),
  ])
  return [bold(red(`Problems that an unfinished run has left behind (${left.length})`)), ...lines, '']
}
