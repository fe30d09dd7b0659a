import { structuredPatch } from 'diff'
import { visible } from '../base/visible.ts'
import type { FileDiff } from '../engine/model.ts'

/** With more edits than this, the whole text is shown as replaced. Finding the shortest diff would take minutes. */
const maxEditLength = 4000

/** A unified diff. null before or after is shown as /dev/null, like `diff -N`. */
export function unifiedDiff({ subject, before, after }: FileDiff) {
  const from = before === null ? '/dev/null' : `before ${subject}`
  const to = after === null ? '/dev/null' : `after ${subject}`
  const options = { context: 3, maxEditLength }
  const hunks =
    structuredPatch(from, to, before ?? '', after ?? '', undefined, undefined, options)?.hunks ??
    replacement(before ?? '', after ?? '')
  const body = hunks.flatMap((hunk) => [
    `@@ -${range(hunk.oldStart, hunk.oldLines)} +${range(hunk.newStart, hunk.newLines)} @@`,
    ...hunk.lines,
  ])
  return {
    subject: visible(subject),
    added: body.filter((line) => line.startsWith('+')).length,
    removed: body.filter((line) => line.startsWith('-')).length,
    /** With its header. Each line is safe to print. */
    lines: [`--- ${from}`, `+++ ${to}`, ...body].map((line) => visible(line.replaceAll('\t', '    '))),
  }
}

/** Those that change something. */
export const realDiffs = (diffs: readonly FileDiff[] = []) =>
  diffs.map(unifiedDiff).filter(({ added, removed }) => added + removed > 0)

/** A side without lines starts one line earlier, as in `diff -u` and `patch`. */
function range(start: number, lines: number): string {
  return `${lines === 0 ? start - 1 : start},${lines}`
}

function replacement(before: string, after: string) {
  const linesOf = (text: string) => (text === '' ? [] : text.replace(/\n$/, '').split('\n'))
  const [old, now] = [linesOf(before), linesOf(after)]
  const lines = [...old.map((line) => `-${line}`), ...now.map((line) => `+${line}`)]
  return [{ oldStart: 1, oldLines: old.length, newStart: 1, newLines: now.length, lines }]
}
