import { constants } from 'node:fs'
import { open, readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { ZodError } from 'zod'
import { FailedError, hasErrno, InputError, messageOf, unlessThrown } from '../base/errors.ts'
import { readSaved } from '../base/files/read.ts'
import { parseJson, untilFirstIssue } from '../base/nesting.ts'
import { syncFolder, writeDurably, writeOnce } from './durable-file.ts'
import { migratedRecord } from './earlier-releases/journal.ts'
import { faultPoint } from './fault-point.ts'
import { isLaterRelease, ofLaterRelease, refuseLaterFormat } from './formats.ts'
import { sha256 } from './json.ts'
import type { Clock } from './model.ts'
import { refuseOthers } from './own-file.ts'
import { entrySchema, type JournalEntry, type JournalRecord } from './records.ts'

/** Stores the bytes of one journal: in a file (journalFile), or in memory for tests. */
export interface JournalStore {
  /** For messages: the file's path. */
  readonly name: string
  read(): Promise<Uint8Array>
  /** One write and one fdatasync: durable when it resolves. */
  append(line: Uint8Array): Promise<void>
  /** Keeps the first `length` bytes and moves the rest to a file `asideName`. Durable when it resolves. */
  cut(length: number, asideName: string): Promise<void>
}

/**
 * A write to the journal or its fsync failed. What is on the disk is then unknown (the kernel may have marked the pages
 * clean), so the write is not repeated and no node is changed any further.
 */
export class JournalFailure extends FailedError {
  constructor(
    journal: string,
    cause: unknown,
    next = 'Make sure that the disk is healthy and has free space, then: migrate resume',
  ) {
    super(`${journal} could not be written: ${messageOf(cause)}`, { next }, cause)
  }
}

const utf8 = new TextDecoder('utf-8', { fatal: true })
const chainStart = '0'.repeat(64)

/**
 * Reads and checks the whole chain. A last line that is incomplete or not JSON was being written when the machine
 * stopped. No node was changed because of it, so it is moved to a file of its own and reported. Any other damage is an
 * InputError.
 */
export async function openJournal(store: JournalStore, clock: Clock) {
  const bytes = await store.read()
  const { entries, head, goodBytes } = readEntries(store.name, bytes)
  const journal = new Journal(store, clock, entries, head)
  if (goodBytes === bytes.length) return { journal, torn: null }
  const asideName = `journal.torn-${new Date(clock.nowMs()).toISOString().replaceAll(':', '')}`
  await store.cut(goodBytes, asideName)
  return { journal, torn: { line: entries.length + 1, bytes: bytes.length - goodBytes, asideName } }
}

/** Only reads the entries and repairs nothing: for `status` and the report. */
export async function readJournal(store: JournalStore): Promise<readonly JournalEntry[]> {
  return readEntries(store.name, await store.read()).entries
}

interface Chain {
  entries: JournalEntry[]
  /** Digest of the last line. */
  head: string
  goodBytes: number
}

/** By journal, the lines that were checked last. `resume` reads a journal three times, and `--follow` again and again. */
const checked = new Map<string, { bytes: Uint8Array; chain: Chain }>()

/** The chain of the lines that were checked before, if the journal still begins with exactly those bytes. */
function knownStart(name: string, bytes: Uint8Array): Chain {
  const known = checked.get(name)
  if (known && Buffer.compare(known.bytes, bytes.subarray(0, known.bytes.length)) === 0)
    return { ...known.chain, entries: [...known.chain.entries] }
  return { entries: [], head: chainStart, goodBytes: 0 }
}

function readEntries(name: string, bytes: Uint8Array): Chain {
  const chain = knownStart(name, bytes)
  while (chain.goodBytes < bytes.length) {
    const newline = bytes.indexOf(10, chain.goodBytes)
    if (newline === -1) break
    const isLast = newline === bytes.length - 1
    const line = bytes.subarray(chain.goodBytes, newline)
    const value = unlessThrown(() => parseJson(utf8.decode(line)))
    if (value === undefined && isLast) break
    chain.entries.push(checkLine(name, chain, value))
    chain.head = sha256(line)
    chain.goodBytes = newline + 1
  }
  // Copies, because the caller may change its own.
  checked.set(name, { bytes: Buffer.from(bytes.subarray(0, chain.goodBytes)), chain })
  return { ...chain, entries: [...chain.entries] }
}

function checkLine(name: string, chain: Chain, value: unknown): JournalEntry {
  const line = chain.entries.length + 1
  const refuse = (problem: string): never => {
    throw new InputError(`${name}:${line}: ${problem}`, {
      next: "The run's journal was changed after it was written. Restore the journal from a backup.",
    })
  }
  if (value === undefined) return refuse('not JSON, and it is not the last line')
  refuseLaterFormat('journal', name, value)
  const entry = entrySchema.safeParse(migratedRecord(value), untilFirstIssue)
  if (!entry.success) {
    const release = lastWriter([...chain.entries, Object(value)])
    if (isLaterRelease(release)) throw ofLaterRelease(name, release)
    return refuse(issueText(entry.error))
  }
  const { seq, prev } = entry.data
  if (seq !== chain.entries.length)
    refuse(`seq is ${seq}, expected ${chain.entries.length}: a line was removed or added`)
  if (prev !== chain.head) refuse('prev is not the digest of the line before: one of these two lines was changed')
  return entry.data
}

/** The release that wrote the last of these lines. */
export const lastWriter = (entries: readonly JournalEntry[]): string | undefined =>
  entries.findLast((entry) => entry.kind === 'run-started' || entry.kind === 'resumed')?.toolVersion

export class Journal {
  readonly name: string
  readonly entries: JournalEntry[]
  readonly #failure = new AbortController()
  /** Aborted by the first failure, so that running tasks stop as well. */
  readonly failure: AbortSignal = this.#failure.signal
  readonly #store: JournalStore
  readonly #clock: Clock
  #head: string
  /** Orders the appends of parallel tasks: each line holds the digest of the one before. */
  #queue: Promise<unknown> = Promise.resolve()

  constructor(store: JournalStore, clock: Clock, entries: JournalEntry[], head: string) {
    this.name = store.name
    this.entries = entries
    this.#store = store
    this.#clock = clock
    this.#head = head
  }

  /** Resolves when the record is durable. After one failure every call throws: without a record nothing may be done. */
  append(record: JournalRecord): Promise<JournalEntry> {
    const appended = this.#queue.then(() => this.#write(record))
    // Later appends fail by `failure`, not by the error of this one.
    this.#queue = appended.catch(() => undefined)
    return appended
  }

  async #write(record: JournalRecord): Promise<JournalEntry> {
    this.#failure.signal.throwIfAborted()
    const time = new Date(this.#clock.nowMs()).toISOString()
    const entry: JournalEntry = { seq: this.entries.length, time, prev: this.#head, ...record }
    const line = JSON.stringify(entry)
    const problem = whyUnreadable(line, this.entries)
    if (problem !== null) {
      const next =
        'This is a bug in migrate, and the journal is intact. To see how the run can continue: migrate status'
      this.#fail(new JournalFailure(this.name, `a record "${record.kind}" would be unreadable: ${problem}`, next))
    }
    faultPoint('journal.beforeAppend', record.kind)
    try {
      await this.#store.append(new TextEncoder().encode(`${line}\n`))
    } catch (cause) {
      this.#fail(new JournalFailure(this.name, cause))
    }
    this.entries.push(entry)
    this.#head = sha256(line)
    faultPoint('journal.afterAppend', record.kind)
    return entry
  }

  #fail(failure: JournalFailure): never {
    this.#failure.abort(failure)
    throw failure
  }
}

/** One such line would make every later command refuse the run. null: the line can be read, and its state folded. */
function whyUnreadable(line: string, earlier: readonly JournalEntry[]): string | null {
  const { data: entry, error } = entrySchema.safeParse(
    unlessThrown(() => parseJson(line)),
    untilFirstIssue,
  )
  if (entry === undefined) return issueText(error)
  const intent = 'intent' in entry ? entry.intent : undefined
  return intent === undefined || earlier[intent]?.kind === 'intent' ? null : `line ${intent + 1} is not an intent`
}

const issueText = ({ issues: [issue] }: ZodError): string => `${issue?.path.join('.') || 'the line'}: ${issue?.message}`

/** None when the journal has not been begun. */
function bytesOf(path: string): Uint8Array {
  try {
    return readSaved(path, refuseOthers)
  } catch (error) {
    if (error instanceof InputError) throw error
    if (hasErrno(error, 'ENOENT')) return new Uint8Array()
    throw new InputError(`${path} cannot be read: ${messageOf(error)}`, { next: 'Restore it from a copy.' }, error)
  }
}

/** A journal in a file, 0600. Its folder must exist. */
export function journalFile(path: string): JournalStore {
  // The expected size of the file. It shows a second writer (after a broken lock) before its lines mix with ours.
  let length: number | null = null
  return {
    name: path,
    async read() {
      const bytes = bytesOf(path)
      length = bytes.length
      return bytes
    },
    async append(line) {
      if (length === null) throw new Error('the journal must be read before it is written')
      const { O_WRONLY, O_APPEND, O_CREAT, O_NOFOLLOW } = constants
      await using file = await open(path, O_WRONLY | O_APPEND | O_CREAT | O_NOFOLLOW, 0o600)
      const { size } = await file.stat()
      if (size !== length) throw new Error(`another process wrote to it (${size} bytes, expected ${length})`)
      await writeOnce(file, line)
      await file.datasync()
      if (length === 0) await syncFolder(dirname(path))
      length += line.length
    },
    async cut(keep, asideName) {
      const bytes = await readFile(path)
      await writeDurably(join(dirname(path), asideName), bytes.subarray(keep))
      await using file = await open(path, 'r+')
      await file.truncate(keep)
      await file.sync()
      length = keep
    },
  }
}
