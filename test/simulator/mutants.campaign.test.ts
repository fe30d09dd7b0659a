import { expect, test } from 'vitest'
import { FailedError } from '../../src/base/errors.ts'
import { sampleOrAll } from '../support/all-cases.ts'
import { defect, prepareScenario, runSeed, scenarios, scheduleOf } from './campaign.ts'
import { type Mutant, mutants } from './mutants.ts'

const seedsEnough = 50
const [staged] = scenarios
const prepared = prepareScenario(staged)

/** A seed misses what a mutant does before its first moment. So the one that begins earliest goes first. */
async function seedsInOrder({ quickSeed }: Mutant): Promise<Set<number>> {
  const { moments } = await prepared
  const seeds = Array.from({ length: seedsEnough }, (_, at) => at + 1)
  const [earliest = 1] = seeds.toSorted((a, b) => scheduleOf(a, moments).moment - scheduleOf(b, moments).moment)
  return new Set([quickSeed ?? earliest, earliest, ...seeds])
}

/** The first seed that notices in the named way. @throws if none does, and after any exception: the mutant may have rotted */
async function firstCaught(mutant: Mutant, seeds: Iterable<number>): Promise<string> {
  let others: string[] = []
  for (const seed of seeds) {
    const { broken } = await runSeed(await prepared, seed, undefined, mutant.alter)
    const thrown = broken.find((line) => line.startsWith(defect))
    if (thrown !== undefined) throw new Error(`seed ${seed}: ${thrown}`)
    const how = broken.find((line) => mutant.caughtBy.test(line))
    if (how !== undefined) return `seed ${seed}: ${how}`
    if (others.length === 0) others = broken
  }
  throw new Error([`no seed broke ${mutant.caughtBy}`, ...others].join('\n'))
}

const all = Object.entries(mutants)
const promiseOf = ({ caughtBy }: Mutant) => caughtBy.source.split(':')[0]
const firstOfEachPromise = all.filter(
  ([, mutant], at) => all.findIndex(([, other]) => promiseOf(other) === promiseOf(mutant)) === at,
)

test.each(sampleOrAll(firstOfEachPromise, all))('%s: caught', async (_name, mutant) => {
  const caught = firstCaught(mutant, await seedsInOrder(mutant))
  await expect(caught).resolves.toMatch(/^seed /)
  process.stderr.write(`  ${(await caught).slice(0, 160)}\n`)
})

test.each([
  ['an exception', new TypeError('rotten'), defect],
  ['another failure than the named one', new FailedError('rotten'), 'no seed broke'],
])('%s is no catch', async (_what, error, message) => {
  const alter = () => {
    throw error
  }
  await expect(firstCaught({ caughtBy: /^P2: |TypeError/, alter }, [1])).rejects.toThrow(message)
})
