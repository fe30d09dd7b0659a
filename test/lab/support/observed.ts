import { expect } from 'vitest'
import { type Figures, isProven } from '../../../bench/in-place/figures.ts'
import { observe } from '../../../bench/in-place/observe.ts'
import { show } from '../../../bench/in-place/show.ts'
import type { Lab } from '../../../src/lab/lab.ts'

export async function observed(lab: Lab, what: string, work: () => Promise<unknown>): Promise<Figures> {
  const figures = await observe(lab, work)
  console.log(`${what}\n${show(figures)}`)
  expect.soft(figures.forbidden.filter(({ gotThrough }) => gotThrough > 0)).toEqual([])
  expect.soft(figures.pods.givenTwice).toEqual([])
  return figures
}

/** Cilium carries no multicast. Busy cores delay every path, also the control path, which no move touches. */
export async function expectUnnoticed(
  lab: Lab,
  what: string,
  work: () => Promise<unknown>,
  { newPodsWait = false } = {},
): Promise<void> {
  const { paths, held, newcomers, pods } = await observed(lab, what, work)
  const controlMs = paths.find((path) => path.name.startsWith('control'))?.longestGap.ms ?? 0
  const slow = paths.filter((path) => !path.name.startsWith('multicast') && path.longestGap.ms > 500 + controlMs)
  expect.soft(slow).toEqual([])
  expect.soft(held.flatMap(({ lost }) => lost)).toEqual([])
  expect.soft(held.filter(({ longestStall }) => longestStall.ms > 500 + controlMs)).toEqual([])
  expect.soft(newcomers.filter(({ gotThrough }) => gotThrough > 0)).toEqual([])
  // Those that start last must work in any case.
  expect.soft(newcomers.slice(newPodsWait ? -4 : 0).filter((pod) => !isProven(pod))).toEqual([])
  expect.soft([...pods.restarted, ...pods.replaced, ...pods.addressChanged]).toEqual([])
}
