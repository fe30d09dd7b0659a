import { InputError } from '../../../src/base/errors.ts'
import type { JournalStore } from '../../../src/engine/journal.ts'
import { sha256 } from '../../../src/engine/json.ts'
import type { JournalEntry } from '../../../src/engine/records.ts'
import type { RecordFiles } from '../../../src/engine/session.ts'

/** A journal in memory. `bytes` is what a disk would hold after a power cut. */
export class MemoryJournal implements JournalStore {
  readonly name = 'journal in memory'
  bytes: Uint8Array = new Uint8Array()
  readonly aside = new Map<string, Uint8Array>()

  async read(): Promise<Uint8Array> {
    return this.bytes
  }

  async append(line: Uint8Array): Promise<void> {
    this.bytes = Buffer.concat([this.bytes, line])
  }

  async cut(length: number, asideName: string): Promise<void> {
    this.aside.set(asideName, this.bytes.slice(length))
    this.bytes = this.bytes.slice(0, length)
  }
}

/** Saved facts in memory. */
export class MemoryRecords implements RecordFiles {
  readonly files = new Map<string, string>()

  async save(name: string, content: unknown): Promise<{ file: string; sha256: string }> {
    const text = JSON.stringify(content)
    const file = `records/${name}.json`
    this.files.set(file, text)
    return { file, sha256: sha256(text) }
  }

  async load(file: string, digest: string): Promise<unknown> {
    const text = this.files.get(file)
    if (text === undefined || sha256(text) !== digest) throw new InputError(`record ${file} is not what was saved`)
    return JSON.parse(text) as unknown
  }
}

/** The lines of a journal that somebody wrote by hand: each has the digest of the one before. */
export function chained(records: readonly object[]): string[] {
  const lines: string[] = []
  for (const [seq, record] of records.entries()) {
    const before = lines.at(-1)
    lines.push(JSON.stringify({ ...record, seq, prev: before === undefined ? '0'.repeat(64) : sha256(before) }))
  }
  return lines
}

/** A journal's entries, not checked. */
export function parseRecords(bytes: Uint8Array): JournalEntry[] {
  const lines = new TextDecoder()
    .decode(bytes)
    .split('\n')
    .filter((line) => line !== '')
  return lines.map((line) => JSON.parse(line) as JournalEntry)
}
