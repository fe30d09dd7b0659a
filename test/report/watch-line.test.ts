import { expect, test } from 'vitest'
import { watchLine, watchText } from '../../src/report/watch-line.ts'

const progress = { leftMs: 597_400, pairs: 62, attempts: 240, failures: 3, rejects: 12, reconciles: 2, churn: 9 }

test('the progress is one line', () => {
  expect(watchText(progress)).toBe(
    '9 min 57 s left, 62 pairs: 240 attempts, 3 failed, 12 packets refused, 2 syncs, 9 changes (Ctrl-C ends early and keeps the result)',
  )
  expect(watchText({ ...progress, leftMs: null })).toMatch(/^reading the cluster/)
})

test('on a narrow terminal it is still one line', () => {
  const said: string[] = []
  const stream = { columns: 40, write: (text: string) => said.push(text) > 0 } as unknown as NodeJS.WriteStream
  watchLine(stream, true, () => 0).show(progress)
  // What moves the cursor begins with an escape.
  expect(said.filter((text) => !text.startsWith('\u001b'))).toEqual([`${watchText(progress).slice(0, 38)}…`])
})

test('without a terminal: one line per minute, and what a second Ctrl-C does', () => {
  const said: string[] = []
  const stream = { write: (text: string) => said.push(text) > 0 } as unknown as NodeJS.WriteStream
  let nowMs = 1000
  const line = watchLine(stream, false, () => nowMs)
  line.show({ ...progress, leftMs: null })
  for (; nowMs < 131_000; nowMs += 2000) line.show(progress)
  line.ending()
  nowMs += 60_000
  line.show(progress)
  line.close()
  expect(said.pop()).toContain('To stop at once and lose the results, press Ctrl-C again')
  expect(said).toHaveLength(3)
  expect(said.every((text) => text.endsWith('\n') && !text.includes('\u001b'))).toBe(true)
})
