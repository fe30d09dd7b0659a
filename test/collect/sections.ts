import { type Section, Sections } from '../../src/model/facts/sections.ts'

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

export type Frame = readonly [name: string, stdout: string | Buffer, code?: number]

/** What a node prints for these sections (facts/prelude.sh). */
export function framed(sections: readonly Frame[]): string {
  const mark = '6f1c2a9e-0b7d-4c53-9a41-d2e8f5b03c76'
  const parts = sections.flatMap(([name, stdout, code = 0]) => [`${mark}${name}\n`, stdout, `${mark}${code} `])
  parts.push(`${mark}.`)
  const isText = parts.every((part) => typeof part === 'string')
  const bytes = isText ? Buffer.from(parts.join('')) : Buffer.concat(parts.map((part) => Buffer.from(part)))
  return `${bytes.toString('base64')}\n`
}
