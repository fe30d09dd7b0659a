import { expect } from 'vitest'
import { type Figures, isProven, type Newcomer } from '../../../bench/in-place/figures.ts'
import { observe } from '../../../bench/in-place/observe.ts'
import { show } from '../../../bench/in-place/show.ts'
import { stepsOf, undoneAt } from '../../../bench/in-place/steps.ts'
import type { Lab } from '../../../src/lab/lab.ts'
import type { Operator } from './default-k3s/operator.ts'

export async function observed(lab: Lab, what: string, work: () => Promise<unknown>, options = {}): Promise<Figures> {
  const figures = await observe(lab, work, options)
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

/** The plan says so: while an agent restarts, policies on its node drop pods that start elsewhere. */
function isUnknownElsewhere(operator: Operator, { runningAt, reachedAfterMs, refusesAfterMs }: Newcomer): boolean {
  const atMs = Date.parse(runningAt ?? '')
  const restarts = stepsOf(operator, atMs).filter(({ id }) => /-agents-\d+$/.test(id))
  const isMeanwhile =
    restarts.some(({ fromMs, untilMs }) => fromMs <= atMs && atMs <= untilMs) ||
    /(?<!commit|-off)-agents-back$/.test(undoneAt(operator, atMs) ?? '')
  return isMeanwhile && reachedAfterMs !== null && refusesAfterMs !== null
}

/**
 * Cilium carries no multicast. Connections between pods stay open; the plan announces which others end.
 * @param moving the paths whose address changes
 * @param announced the paths that `migrate` says it interrupts for about 11 s
 */
export async function expectNoPathLost(
  lab: Lab,
  operator: Operator,
  what: string,
  work: () => Promise<unknown>,
  moving: string[] = [],
  announced: string[] = [],
): Promise<void> {
  const mayBeDown = ['multicast, same node', ...moving]
  const { paths, held, newcomers, pods } = await observed(lab, what, work, { mayBeDown })
  const isLost = ({ name, longestGap }) =>
    !mayBeDown.includes(name) && longestGap.ms > (announced.includes(name) ? 20_000 : 2_000)
  expect.soft(paths.filter(isLost)).toEqual([])
  expect.soft(held.filter((one) => /^(pod to pod|Service)/.test(one.name)).flatMap(({ lost }) => lost)).toEqual([])
  expect.soft(newcomers.filter((pod) => !isProven(pod) && !isUnknownElsewhere(operator, pod))).toEqual([])
  expect.soft(pods.addressChanged).toEqual([])
  const isOurs = ({ what }: { what: string }) =>
    /kube-system\/(cilium|hubble)-/.test(what) || (moving.length > 0 && what.startsWith('kube-system/svclb-'))
  expect.soft([...pods.restarted, ...pods.replaced].filter((pod) => !isOurs(pod))).toEqual([])
}
