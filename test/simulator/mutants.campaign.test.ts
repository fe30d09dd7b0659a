import { expect, test } from 'vitest'
import { prepareScenario, runSeed, scenarios, scheduleOf } from './campaign.ts'
import { mutants } from './mutants.ts'
import type { Alter } from './play.ts'

/** Fewer than the campaign plays on an engine that nothing was planted into. */
const seedsEnough = 50
const [staged] = scenarios
const prepared = prepareScenario(staged)

/** With this mutant, the usual first seeds take minutes to simulate. */
const quickSeeds: Record<string, number[]> = { 'flags are not put back': [3] }

/** A seed misses what a mutant does before its first moment. So the one that begins earliest goes first. */
async function seedsInOrder(name: string): Promise<Set<number>> {
  const { moments } = await prepared
  const seeds = Array.from({ length: seedsEnough }, (_, at) => at + 1)
  const [earliest = 1] = seeds.toSorted((a, b) => scheduleOf(a, moments).moment - scheduleOf(b, moments).moment)
  return new Set([...(quickSeeds[name] ?? []), earliest, ...seeds])
}

/** The first seed that notices, with what it says; null: none does. */
async function firstCaught(name: string, alter: Alter): Promise<{ seed: number; how: string } | null> {
  for (const seed of await seedsInOrder(name)) {
    const how = await runSeed(await prepared, seed, undefined, alter).then(
      ({ broken }) => broken[0],
      (error: unknown) => String(error),
    )
    if (how !== undefined) return { seed, how }
  }
  return null
}

test.each(Object.entries(mutants))('%s: caught', async (name, alter) => {
  const caught = await firstCaught(name, alter)
  expect(caught).not.toBeNull()
  process.stderr.write(`  seed ${caught?.seed}: ${caught?.how.slice(0, 160)}\n`)
})
