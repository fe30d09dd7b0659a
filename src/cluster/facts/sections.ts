import { textOf } from '../../access/ssh/text.ts'
import { FailedError } from '../../base/errors.ts'
import { countValues, mostValues } from '../../base/nesting.ts'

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

const section = /@@ (.*)\n([A-Za-z0-9+/=\n]*)@= (\d+)\n([A-Za-z0-9+/=\n]*)@\.\n/y

/**
 * Reads what `emit` in prelude.sh wrote. Outputs are in base64, so they cannot look like the lines around them.
 * @throws FailedError when the answer is incomplete, or has more values than any real node
 */
export function parseSections(text: string): Sections {
  const byName = new Map<string, Section>()
  let [at, values] = [0, 0]
  while (!text.startsWith('@end', at)) {
    section.lastIndex = at
    const [all = '', name = '', stdout = '', code, stderr = ''] = section.exec(text) ?? []
    if (all === '') {
      if (!text.includes('\n@end')) throw new FailedError('the answer is cut off: its last line is missing')
      const [line = ''] = text.slice(at, at + 80).split('\n')
      throw new FailedError(`expected a section of the facts, got ${JSON.stringify(line)}`)
    }
    if (byName.has(name)) throw new FailedError(`expected each section once, got ${JSON.stringify(name)} again`)
    const bytes = Buffer.from(stdout, 'base64')
    values += 1 + countValues(bytes)
    if (values > mostValues) throw new FailedError(`${name}: the answer has more than ${mostValues} values`)
    byName.set(name, {
      code: Number(code),
      stdout: bytes,
      stderr: Buffer.from(stderr, 'base64').toString('utf8').trim(),
    })
    at += all.length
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
