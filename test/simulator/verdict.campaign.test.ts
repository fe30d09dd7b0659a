import { expect, test } from 'vitest'
import { seedsOf } from '../support/all-cases.ts'
import type { Alter } from './play.ts'
import { playSeed, prepareParts } from './verdict/seeds.ts'

const parts = await prepareParts()
const seeds = seedsOf('VERDICT', [1, 2, 3, 4, 5, 6], 30)

test('P32: no break is missed, and no alarm is false', async () => {
  const played = []
  for (const seed of seeds) played.push({ seed, ...(await playSeed(parts, seed)) })
  console.log(`${played.filter(({ wasBroken }) => wasBroken).length} of ${seeds.length} seeds had a real break`)
  expect(played.filter(({ wrong }) => wrong.length > 0)).toEqual([])
})

const reading =
  (change): Alter =>
  (context) => ({
    ...context,
    reader: { ...context.reader, read: async (...asked) => change(await context.reader.read(...asked)) },
  })

test.each([
  ['no way out is tried', reading(({ exits: _, ...facts }) => facts), /the run missed/],
  [
    'no control is asked',
    reading((facts) => ({ ...facts, exits: facts.exits?.map((one) => ({ ...one, control: 'ok' })) })),
    /the run falsely said/,
  ],
])('its judge notices if %s', async (_, mistake, caught) => {
  let wrong = ''
  for (let seed = 1; seed <= 50 && wrong === ''; seed++) wrong = (await playSeed(parts, seed, mistake)).wrong.join()
  expect(wrong).toMatch(caught)
})
