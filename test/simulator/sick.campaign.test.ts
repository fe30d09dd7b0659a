/** SICK_SEEDS=1000 plays more cases, from SICK_FROM on. */
import { expect, test } from 'vitest'
import { caseOf } from './sick/cases.ts'
import { playCase } from './sick/judge.ts'

const seeds = Array.from(
  { length: Number(process.env.SICK_SEEDS ?? 16) },
  (_, at) => at + Number(process.env.SICK_FROM ?? 1),
)

test.each(seeds)('case %d: well nodes start pods, and a rollback brings them back to flannel', async (seed) => {
  const { broken, told } = await playCase(await caseOf(seed))
  expect(broken, told.join('\n')).toEqual({})
})
