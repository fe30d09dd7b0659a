import * as fc from 'fast-check'
import { test } from 'vitest'

/** How many of a thousand cases each property gets: the more there is behind it, the more. */
const shares = {
  'inventory: values': 150,
  'inventory: text': 150,
  'plan files: bytes': 30,
  'plan files: contents': 60,
  'facts files: contents': 120,
  'journals: bytes': 70,
  'journals: records': 30,
  'kubeconfigs: contents': 40,
  'rule sets: comments': 100,
  'rule sets: text': 80,
  'node answers: text': 60,
  'node answers: long': 20,
  'API objects: contents': 60,
  'API objects: what hangs': 30,
  'printed: everything': 30,
}

const all = Number(process.env.HOSTILE_CASES ?? 1000)

/** One property about hostile input, with its share of all cases (HOSTILE_CASES, else 1000). */
export function hostile<T>(
  name: keyof typeof shares,
  input: fc.Arbitrary<T>,
  judge: (input: T) => void | Promise<void>,
) {
  const total = Object.values(shares).reduce((sum, share) => sum + share, 0)
  const numRuns = Math.ceil((all * shares[name]) / total)
  // A search with more cases takes as long as it takes.
  const limit = process.env.HOSTILE_CASES === undefined ? {} : { timeout: 0 }
  test(`${name} (${numRuns} cases)`, limit, () =>
    fc.assert(
      fc.property(input, async (one) => {
        await judge(one)
      }),
      { numRuns },
    ),
  )
}
