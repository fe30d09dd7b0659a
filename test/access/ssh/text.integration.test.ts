import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { bytesOf, textOf } from '../../../src/access/ssh/text.ts'

const parts = fc.oneof(
  fc.uint8Array({ maxLength: 8 }),
  fc.string({ unit: 'grapheme', maxLength: 8 }).map((text) => new Uint8Array(Buffer.from(text))),
  // Halves of surrogate pairs, overlong forms and incomplete sequences: decoders disagree about these.
  fc
    .constantFrom('eda0bd', 'edb2a9', 'c080', 'e08080', 'f0808080', 'f48fbfbf', 'f4908080', 'e282', 'efbbbf')
    .map((hex) => new Uint8Array(Buffer.from(hex, 'hex'))),
)
const bytes = fc.array(parts, { maxLength: 12 }).map((list) => Buffer.concat(list))

test('any bytes come back unchanged, also through JSON', async () => {
  await fc.assert(
    fc.property(bytes, (input) => {
      const text = textOf(input)
      expect(bytesOf(text)).toEqual(input)
      expect(JSON.parse(JSON.stringify(text))).toBe(text)
    }),
    { numRuns: 3000 },
  )
})

test('UTF-8 is read normally, also next to bytes that are not UTF-8', () => {
  expect(textOf(Buffer.from('grün 🦆'))).toBe('grün 🦆')
  expect(textOf(Buffer.from([0x67, 0xc3, 0xbc, 0xfc, 0x21]))).toBe('gü\udcfc!')
})

test('in other texts, half a surrogate pair becomes a replacement character', () => {
  expect(bytesOf('ü\ud800')).toEqual(Buffer.from('ü\ufffd'))
})
