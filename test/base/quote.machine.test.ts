import { execFileSync } from 'node:child_process'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { textOf } from '../../src/access/ssh/text.ts'
import { commandLine, quote, readableCommand } from '../../src/base/quote.ts'

const nasty = fc.oneof(
  fc.string({ unit: 'binary', maxLength: 40 }),
  fc.string({
    unit: fc.constantFrom("'", '"', '\\', '$', '`', '\n', ' ', '-', '*', '!', '#', '~', '\t', '\r', 'a', 'ü'),
  }),
)
const words = fc.array(
  nasty.map((word) => word.replaceAll('\0', '').toWellFormed()),
  { minLength: 1, maxLength: 8 },
)

describe.each(['sh', 'dash', 'bash'])('in %s', (shell) => {
  test('every argument arrives unchanged', async () => {
    await fc.assert(
      fc.property(words, (list) => {
        const line = `for word in ${commandLine(list)}; do printf '%s\\0' "$word"; done`
        // With a socket as its input, bash takes itself for a remote shell, and runs the user's ~/.bashrc.
        const out = execFileSync(shell, ['-c', line], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] })
        expect(out).toBe(list.map((word) => `${word}\0`).join(''))
      }),
      { numRuns: 60 },
    )
  })
})

test('a leading dash, an empty argument and quotes at either end are kept', () => {
  const list = ['-n', '', "'", "''", "it's", '--']
  const out = execFileSync('dash', ['-c', `printf '<%s>' ${commandLine(list)}`], { encoding: 'utf8' })
  expect(out).toBe("<-n><><'><''><it's><-->")
})

test('a NUL byte is refused, because no argument can have one', () => {
  expect(() => quote('a\0b')).toThrow(/NUL/)
})

test('bytes that are not UTF-8 are refused, because ssh would send other bytes', () => {
  expect(() => quote(textOf(Buffer.from('caf\xe9', 'latin1')))).toThrow(/not UTF-8: "caf\\udce9"/)
})

test('a readable command has quotes only where they are needed', () => {
  expect(readableCommand(['iptables-save', '-t', 'filter', 'a b'])).toBe("iptables-save -t filter 'a b'")
})
