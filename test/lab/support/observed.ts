import { expect } from 'vitest'
import type { Figures } from '../../../bench/in-place/figures.ts'
import { breaches } from '../../../bench/in-place/judge.ts'
import { observe } from '../../../bench/in-place/observe.ts'
import { show } from '../../../bench/in-place/show.ts'
import type { Lab } from '../../../src/lab/lab.ts'

export async function observed(
  lab: Lab,
  what: string,
  work: () => Promise<unknown>,
  judge = breaches,
): Promise<Figures> {
  const figures = await observe(lab, work)
  console.log(`${what}\n${show(figures)}`)
  expect.soft(judge(figures)).toEqual([])
  return figures
}
