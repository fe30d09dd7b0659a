import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { Json } from '../../src/engine/json.ts'
import { differences, digestOf, sha256 } from '../../src/engine/json.ts'

test('differences names the paths that differ', () => {
  const before = { rules: [{ chain: 'A', n: 1 }, { chain: 'B' }], 'a b': null, same: [1, 2] }
  const now = { rules: [{ chain: 'A', n: 2 }], 'a b': 0, same: [1, 2], more: true }
  expect(differences(before, now)).toEqual([
    { path: '$.rules[0].n', before: 1, now: 2 },
    { path: '$.rules[1]', before: { chain: 'B' }, now: undefined },
    { path: '$["a b"]', before: null, now: 0 },
    { path: '$.more', before: undefined, now: true },
  ])
})

test('there are no differences exactly when the two values are the same JSON', async () => {
  const json = fc.jsonValue().map((value) => JSON.parse(JSON.stringify(value)) as Json)
  await fc.assert(
    fc.property(json, json, (a, b) => {
      expect(differences(a, a)).toEqual([])
      expect(differences(a, b).length === 0).toBe(
        JSON.stringify(a) === JSON.stringify(b) || canonical(a) === canonical(b),
      )
    }),
  )
})

test('a digest covers every key and value, and no order of keys', async () => {
  const json = fc.jsonValue().map((value) => JSON.parse(JSON.stringify(value)) as Json)
  await fc.assert(
    fc.property(json, json, (a, b) => {
      expect(digestOf(a) === digestOf(b)).toBe(canonical(a) === canonical(b))
    }),
  )
  expect(digestOf({ b: { d: [{ f: 1, e: null }], c: {} }, a: undefined })).toBe(
    sha256('{"b":{"c":{},"d":[{"e":null,"f":1}]}}'),
  )
  const hidden: unknown = JSON.parse('{"a":{"b":{"__proto__":{"run":"rm"}}}}')
  expect(digestOf(hidden)).not.toBe(digestOf({ a: { b: {} } }))
})

function canonical(value: Json): string {
  if (Array.isArray(value)) return `[${value.map(canonical).join()}]`
  if (typeof value !== 'object' || value === null) return JSON.stringify(value)
  return `{${Object.entries(value)
    .map(([key, inner]) => `${key}:${canonical(inner)}`)
    .toSorted()
    .join()}}`
}
