/** The one reader of the files that people give us. It checks a file's limits before anything is parsed. */
import { closeSync, fstatSync, openSync, readFileSync, readSync, type Stats } from 'node:fs'
import { hasErrno, InputError, MigrateError, messageOf } from '../errors.ts'
import { type Limit, limits, refusePast } from './limits.ts'
import { encodingOf } from './text.ts'

/** Gets the file that was opened, before it is read, and throws to refuse it. */
type Check = (path: string, found: Stats) => void
type Count = (chunk: Uint8Array) => void

/**
 * A file that people write: YAML, or Ansible's INI.
 * @throws InputError past a limit; the system's error when it cannot be read
 */
export const readWritten = (path: string, check?: Check): Buffer => read(path, limits.yamlBytes, () => {}, check)

export function whyUnreadable(error: unknown): string {
  if (hasErrno(error, 'ENOENT')) return 'no such file'
  return hasErrno(error, 'EACCES') ? 'permission denied' : messageOf(error)
}

/** `readWritten` for a file that a person has named. @throws InputError, with `next` when it cannot be read */
export function readNamed(path: string, check: Check, next: string, name = path): Buffer {
  try {
    return readWritten(path, check)
  } catch (error) {
    if (error instanceof MigrateError) throw error
    throw new InputError(`${name} cannot be read: ${whyUnreadable(error)}`, { next }, error)
  }
}

/**
 * A file that `migrate` saved: JSON, or lines of it.
 * @throws InputError past a limit; the system's error when it cannot be read
 */
export const readSaved = (path: string, check?: Check): Buffer => read(path, limits.jsonBytes, jsonCount(path), check)

const chunkBytes = 1 << 16

function read(path: string, limit: Limit, count: Count, check?: Check): Buffer {
  const opened = openSync(path, 'r')
  try {
    const found = fstatSync(opened)
    check?.(path, found)
    refusePast(limit, found.size, path)
    // A file is counted before it takes memory. A pipe can be read only once, so its chunks are kept.
    const isFile = found.isFile()
    const kept: Buffer[] = []
    const chunk = Buffer.allocUnsafe(chunkBytes)
    for (let total = 0; ;) {
      const length = readSync(opened, chunk, 0, chunkBytes, isFile ? total : null)
      if (length === 0) return isFile ? readFileSync(opened) : Buffer.concat(kept)
      total += length
      refusePast(limit, total, path)
      count(chunk.subarray(0, length))
      if (!isFile) kept.push(Buffer.from(chunk.subarray(0, length)))
    }
  } finally {
    closeSync(opened)
  }
}

const codeOf = (character: string): number => character.charCodeAt(0)
const [quote, backslash, newline, comma, colon] = [...'"\\\n,:'].map(codeOf)
const [openMap, openList, closeMap, closeList] = [...'{[}]'].map(codeOf)

/** Counts what JSON.parse would make of the chunks. Signs inside of texts make nothing. */
function jsonCount(path: string): Count {
  let [values, collections, level, deepest, mostKeys] = [0, 0, 0, 0, 0]
  /** By level: the keys of the map that is open there. */
  const keys: number[] = []
  let [isInText, isEscaped] = [false, false]
  let wide: InstanceType<typeof TextDecoder> | null | undefined
  return (chunk) => {
    if (wide === undefined) wide = encodingOf(chunk) === 'utf-8' ? null : new TextDecoder(encodingOf(chunk))
    const bytes = wide === null ? chunk : Buffer.from(wide.decode(chunk, { stream: true }))
    // By index: an iterator takes several times as long.
    for (let at = 0; at < bytes.length; at++) {
      const byte = bytes[at]
      if (isInText) {
        // No text of JSON goes past its line, so a damaged line hides nothing of the next.
        isInText = byte !== newline && (isEscaped || byte !== quote)
        isEscaped = isInText && !isEscaped && byte === backslash
      } else if (byte === quote) isInText = true
      else if (byte === comma) values++
      else if (byte === colon) {
        keys[level] = (keys[level] ?? 0) + 1
        mostKeys = Math.max(mostKeys, keys[level] ?? 0)
      } else if (byte === closeMap || byte === closeList) level = Math.max(0, level - 1)
      else if (byte === openMap || byte === openList) {
        collections++
        deepest = Math.max(deepest, ++level)
        keys[level] = 0
      }
    }
    refusePast(limits.levels, deepest, path)
    refusePast(limits.jsonCollections, collections, path)
    refusePast(limits.jsonKeys, mostKeys, path)
    refusePast(limits.jsonValues, values + collections, path)
  }
}
