import { constants, gunzipSync } from 'node:zlib'
import { textOf } from '../../access/ssh/text.ts'
import { FailedError, messageOf } from '../../base/errors.ts'
import { countValues, mostValues } from '../../base/nesting.ts'
import { shellFile } from '../../base/shell-file.ts'

/** The output of one command of a script. */
export interface Section {
  readonly code: number
  /** Bytes, because file names may be anything. */
  readonly stdout: Buffer
  /** The first 400 bytes. */
  readonly stderr: string
}

/** A node's answer to a script: the output of each command, by the name that `emit` gave it. */
export class Sections {
  private readonly byName: ReadonlyMap<string, Section>
  constructor(byName: ReadonlyMap<string, Section>) {
    this.byName = byName
  }

  /** The output, whatever the exit code; null when the command did not run, because the node lacks the program or does not need it. */
  get(name: string): Section | null {
    return this.byName.get(name) ?? null
  }

  /** The output of a command that must end with 0. @throws FailedError */
  text(name: string): string {
    const section = this.byName.get(name)
    if (!section) throw new FailedError(`${name}: the command did not run`)
    if (section.code !== 0)
      throw new FailedError(`${name}: exit code ${section.code}${section.stderr === '' ? '' : `: ${section.stderr}`}`)
    return textOf(section.stdout)
  }

  /** The same, but null when the command did not run or failed. */
  optional(name: string): string | null {
    const section = this.byName.get(name)
    return section?.code === 0 ? textOf(section.stdout) : null
  }

  /** The lines of `text` that are not empty. */
  lines(name: string): string[] {
    return this.text(name).split('\n').filter(Boolean)
  }

  /** The output as fields that each end with a NUL byte. @throws FailedError when the last one is cut off */
  fields(name: string): string[] {
    const fields = this.text(name).split('\0')
    if (fields.pop() !== '') throw new FailedError(`${name}: its output is cut off`)
    return fields
  }
}

const prelude = shellFile(import.meta.url, './prelude.sh')

/**
 * A script whose lines may use prelude.sh. Its output is packed, because every node has rules for all Services and policies of
 * the cluster. It is in base64, so that no log or error shows a secret in it.
 */
export const sectionsScript = (lines: readonly string[]): string =>
  [prelude, '{', 'begin_sections', ...lines, 'end_sections', '} | pack | base64'].join('\n').replace(/\n{2,}/g, '\n')

/** Nodes with 20,000 firewall rules answer with 6 MiB. */
const mostBytes = 24 * 1024 ** 2

/** A node without gzip sends its answer as it is, so that pre-flight can name what the node lacks. */
function unpacked(bytes: Buffer): Buffer {
  if (bytes[0] !== 0x1f) return bytes
  try {
    // What is cut off is found by its frame.
    return gunzipSync(bytes, { maxOutputLength: mostBytes, finishFlush: constants.Z_SYNC_FLUSH })
  } catch (error) {
    throw new FailedError(`the answer is damaged, or has more than ${mostBytes} bytes: ${messageOf(error)}`)
  }
}

/** A UUID that the node chooses for each answer. So no output can look like the frame around it. */
const markBytes = 36

/**
 * Reads the answer to a `sectionsScript`. A section is the mark, its name, a newline, stdout, the mark, the exit code, a space, and
 * the beginning of stderr. The mark and a full stop end the answer.
 * @throws FailedError when the answer is incomplete, or has more values than any real node
 */
export function parseSections(text: string): Sections {
  const bytes = unpacked(Buffer.from(text, 'base64'))
  const mark = bytes.subarray(0, markBytes)
  if (!/^[-0-9a-f]{36}$/.test(mark.toString('latin1')))
    throw new FailedError(`expected the facts, got ${JSON.stringify(text.slice(0, 80).split('\n')[0])}`)
  let at = markBytes
  const untilMark = (): Buffer => {
    const [from, until] = [at, bytes.indexOf(mark, at)]
    if (until < 0) throw new FailedError('the answer is cut off')
    at = until + markBytes
    return bytes.subarray(from, until)
  }
  const byName = new Map<string, Section>()
  let values = 0
  while (at !== bytes.length - 1 || bytes.toString('latin1', at) !== '.') {
    const [output, ending] = [untilMark(), untilMark()]
    const [line, name] = /^(.{1,80})\n/.exec(output.toString('latin1', 0, 81)) ?? []
    const [, code, stderr = ''] = /^(\d{1,3}) (.*)$/s.exec(ending.toString('utf8', 0, 404)) ?? []
    if (!line || !name || !code) throw new FailedError('expected a section of the facts, with its name and exit code')
    if (byName.has(name)) throw new FailedError(`expected each section once, got ${JSON.stringify(name)} again`)
    const stdout = output.subarray(line.length)
    values += 1 + countValues(stdout)
    if (values > mostValues) throw new FailedError(`${name}: the answer has more than ${mostValues} values`)
    byName.set(name, { code: Number(code), stdout, stderr: stderr.trim() })
  }
  return new Sections(byName)
}

/** @throws FailedError with the section's name */
export function parseSectionJson(name: string, text: string): unknown {
  try {
    return JSON.parse(text)
  } catch (error) {
    throw new FailedError(`${name}: expected JSON: ${error instanceof Error ? error.message : error}`)
  }
}
