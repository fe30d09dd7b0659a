import { createHash } from 'node:crypto'
import {
  closeSync,
  createReadStream,
  createWriteStream,
  existsSync,
  mkdirSync,
  openSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs'
import { dirname } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Get, piecesOf, TransientError, type Web } from '../../access/web.ts'
import { FailedError, messageOf } from '../../base/errors.ts'

export interface Progress {
  /** Prints a line. */
  say(line: string): void
  /** Replaces the last text on a terminal. Elsewhere it is not shown. */
  show(text: string): void
}

/** What all downloads share. */
export interface Downloads {
  web: Web
  /** Where files are kept. */
  folder: string
  architecture: Architecture
  progress: Progress
}

/** Of the machine, as K3s and image registries name it. */
export type Architecture = 'amd64' | 'arm64'

interface Download {
  /** As the progress names it. */
  name: string
  path: string
  /** In hex. */
  sha256: string
  get: Get
}

/** Tries in a row that bring nothing. */
const maxVainTries = 3
const pauseMs = 1000

/**
 * Downloads a file, unless it is there. Goes on where a broken connection or a killed process has stopped. The file gets
 * its name only when its checksum is right.
 * @throws FailedError when the checksum is wrong. What was downloaded is then removed
 */
export async function downloadFile(download: Download, progress: Progress): Promise<void> {
  const { name, path, sha256 } = download
  if (existsSync(path)) return
  // Named by its content, so all that is in it belongs to this file, also when two processes write it at once.
  const part = `${path}.${sha256.slice(0, 16)}.part`
  const sizeBytes = () => statSync(part, { throwIfNoEntry: false })?.size ?? 0
  for (let vainTries = 0, before = sizeBytes(); ; before = sizeBytes()) {
    try {
      await receive(download, part, before, progress)
      break
    } catch (error) {
      vainTries = sizeBytes() > before ? 0 : vainTries + 1
      if (!(error instanceof TransientError) || vainTries === maxVainTries) throw error
      progress.show(`${name}: the connection broke. Trying again`)
      await sleep(pauseMs)
    }
  }
  // Another process was faster.
  if (existsSync(path)) return
  const found = await sha256Of(part)
  if (found !== sha256) {
    rmSync(part)
    throw wrongChecksum(name, found, sha256)
  }
  renameSync(part, path)
}

async function receive({ name, get }: Download, part: string, from: number, progress: Progress): Promise<void> {
  const answer = await get(from > 0 ? { range: `bytes=${from}-` } : {}, [200, 206, 416])
  // Range Not Satisfiable: nothing is missing.
  if (answer.statusCode === 416) return await answer.body.dump()
  let position = answer.statusCode === 206 ? from : 0
  const total = position + Number(answer.headers['content-length'] ?? Number.NaN)
  mkdirSync(dirname(part), { recursive: true, mode: 0o700 })
  closeSync(openSync(part, 'a', 0o600))
  async function* shown() {
    for await (const piece of piecesOf(answer)) {
      yield piece
      position += piece.length
      progress.show(`${name}: ${megabytes(position)}${Number.isNaN(total) ? '' : ` of ${megabytes(total)}`} MB`)
    }
  }
  try {
    await pipeline(shown, createWriteStream(part, { flags: 'r+', start: position }))
  } catch (cause) {
    if (cause instanceof FailedError) throw cause
    throw new FailedError(`${part} cannot be written: ${messageOf(cause)}`, {}, cause)
  }
}

export const wrongChecksum = (name: string, found: string, expected: string) =>
  new FailedError(`${name} has a wrong checksum, and was not kept: ${found} instead of ${expected}`, {
    next: 'Run the same command again. If it fails again, a mirror or proxy has changed the file: use another one.',
  })

/** A name for the file of anything that has a name. */
export const asFileName = (text: string) => text.replace(/[^\w.-]+/g, '_')

const megabytes = (bytes: number) => Math.ceil(bytes / 1e6)

async function sha256Of(path: string): Promise<string> {
  const hash = createHash('sha256')
  await pipeline(createReadStream(path), hash)
  return hash.digest('hex')
}
