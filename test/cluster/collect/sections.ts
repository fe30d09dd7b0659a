import { type Section, Sections } from '../../../src/cluster/facts/sections.ts'

/** A node's answer: the output of each command, or its output and exit code. */
export const answered = (texts: Readonly<Record<string, string | { code: number; text?: string }>>): Sections =>
  new Sections(
    new Map(
      Object.entries(texts).map(([name, value]): [string, Section] => [
        name,
        typeof value === 'string'
          ? { code: 0, stdout: Buffer.from(value), stderr: '' }
          : { code: value.code, stdout: Buffer.from(value.text ?? ''), stderr: '' },
      ]),
    ),
  )

export const about = { node: 'n1', address: '10.99.0.11', sentMs: 1_000_000, answeredMs: 1_000_200 }
