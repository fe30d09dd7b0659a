import { readFileSync } from 'node:fs'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { readJournal } from '../../src/engine/journal.ts'
import { foldState } from '../../src/engine/state.ts'
import { standing, statusText } from '../../src/report/status-text.ts'
import { chained, MemoryJournal } from '../engine/toy/memory-store.ts'
import { hostile } from './support/cases.ts'
import { mutated, withNesting } from './support/mutations.ts'
import { cameOf, expectPrintable } from './support/oracle.ts'

const joined = (list: readonly string[]) => Buffer.from(list.map((line) => `${line}\n`).join(''))

const recorded = readFileSync(new URL('../fixtures/report/journal.jsonl', import.meta.url), 'utf8')
// The fixture's lines have no digests.
const lines = chained(
  recorded
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line)),
)
const entries = lines.map((line) => JSON.parse(line))
const bytes = joined(lines)

async function read(input: Uint8Array) {
  const store = new MemoryJournal()
  store.bytes = input
  return await cameOf(() => readJournal(store))
}

test('the journal that is damaged here is whole', async () => {
  expect(await read(bytes)).toMatchObject(entries)
})

const last = lines.length - 1
const lastStarts = bytes.lastIndexOf(10, bytes.length - 2) + 1
const at = fc.oneof(fc.nat(bytes.length - 1), fc.integer({ min: lastStarts - 2000, max: bytes.length - 1 }))
const line = fc.oneof(fc.nat(last), fc.integer({ min: last - 3, max: last }))

/** A run of which another one's journal might have such a line: the same records, chained to other ones. */
const otherRun = chained(entries.map((entry) => ({ ...entry, time: '2026-11-20T00:00:00.000Z' })))

const damaged = fc.oneof(
  at.map((length) => bytes.subarray(0, length)),
  // Before the last line: that one, nothing stands behind to vouch for.
  fc
    .tuple(fc.nat(lastStarts - 1), fc.integer({ min: 1, max: 255 }))
    .map(([where, by]) => bytes.with(where, (bytes[where] ?? 0) ^ by)),
  line.map((one) => joined(lines.toSpliced(one, 0, lines[one] ?? ''))),
  fc.tuple(line, line).map(([a, b]) => joined(lines.with(a, lines[b] ?? '').with(b, lines[a] ?? ''))),
  fc.tuple(line, fc.integer({ min: 1, max: 3 })).map(([one, count]) => joined(lines.toSpliced(one, count))),
  line.map((one) => joined(lines.with(one, otherRun[one] ?? ''))),
  line.map((one) => joined([...lines, ...otherRun.slice(one)])),
  fc.uint8Array({ maxLength: 40 }).map((more) => Buffer.concat([bytes, more])),
)

/** What was written is what is read, or less of its end, or an error: never another history. */
hostile('journals: bytes', damaged, async (input) => {
  const read1 = await read(input)
  if (read1 !== null) expect(read1).toEqual((await read(bytes))?.slice(0, read1.length))
})

/** By somebody who chained it anew. */
const forged = fc
  .tuple(fc.nat(last), fc.nat(last))
  .chain(([from, one]) =>
    mutated(entries[one]).map((entry) =>
      chained([...entries.slice(0, from), ...(typeof entry === 'object' && entry !== null ? [entry] : [])]),
    ),
  )
hostile('journals: records', forged, async (list) => {
  const journal = await read(Buffer.from(withNesting(list.map((one) => `${one}\n`).join(''))))
  if (journal === null) return
  const state = await cameOf(() => foldState(journal))
  if (state === null) return
  expectPrintable(statusText('home', [{ runId: 'r', dir: '/r', state }], null, 100))
  expect(standing(state)).not.toBe('')
})
