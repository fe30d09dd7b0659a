import { expect, test } from 'vitest'
import { waitFor } from '../../src/model/steps/wait-for.ts'
import { ToyMachine } from './toy/machine.ts'
import { type ToyStep, toyRunbook, toySteps } from './toy/runbook.ts'

type Problem = (waitedS: number) => string | null

/** Runs one step with a limit of a minute. @returns how it ended, and after how many seconds */
async function waited(
  kind: 'gate' | 'change' | 'own check',
  problem: Problem,
  excusedS = 0,
  inProgress: (waitedS: number) => object = () => (kind === 'gate' ? { inProgress: 'pods start' } : {}),
): Promise<[string, number]> {
  const waitedS = () => (machine.clock.nowMs() - beganMs) / 1000
  const change = toySteps.find((step) => step.kind === 'change')
  if (change?.kind !== 'change') throw new Error('the toy runbook has no change')
  const step: ToyStep =
    kind === 'change'
      ? {
          ...change,
          timeoutMs: 60_000,
          targets: () => ['a'],
          operation: {
            ...change.operation,
            verify: (_world, _target, _change, task) => waitFor(machine, task, 'pods', async () => problem(waitedS())),
          },
        }
      : {
          ...{ kind: 'gate', id: 'pods', title: 'Pods run', why: 'because', reads: [], timeoutMs: 60_000 },
          ...(kind === 'own check' && { isLimitFixed: true }),
          check() {
            const detail = problem(waitedS())
            return detail === null ? [] : [{ level: 'blocks', title: 'pods run', detail, ...inProgress(waitedS()) }]
          },
        }
  const machine: ToyMachine = new ToyMachine(toyRunbook([step]))
  const beganMs = machine.clock.nowMs()
  const excusedMs = () => 1_000_000 + 1000 * Math.min(waitedS(), excusedS)
  return [await machine.run({ excusedMs }).catch(() => 'failed'), Math.floor(waitedS())]
}

const onePodIn20s =
  (pods: number): Problem =>
  (waitedS) =>
    waitedS >= 20 * pods ? null : `${pods - Math.floor(waitedS / 20)} are left`

const cases: [string, Problem, [string, number]][] = [
  ['goes on while there is progress', onePodIn20s(6), ['finished', 120]],
  ['ends after three times its limit', onePodIn20s(100), ['failed', 180]],
  ['ends at its limit if only an age grows', (waitedS) => `last heard ${Math.floor(waitedS)} s ago`, ['failed', 60]],
  ['ends at its limit if it goes round in circles', (waitedS) => `state ${Math.floor(waitedS) % 3}`, ['failed', 60]],
]

for (const kind of ['gate', 'change'] as const)
  test.each(cases)(`the wait of a ${kind} %s`, async (_what, problem, end) => {
    expect(await waited(kind, problem)).toEqual(end)
  })

test.each([
  ['nothing is in progress', 0, Number.POSITIVE_INFINITY, ['failed', 5]],
  ['what was in progress has ended', 20, Number.POSITIVE_INFINITY, ['failed', 25]],
  ['the blocker goes before it is confirmed', 20, 24, ['finished', 24]],
])('a gate confirms a blocker for 5 s if %s', async (_when, progressS, blocksS, end) => {
  const inProgress = (waitedS: number) => (waitedS < progressS ? { inProgress: 'pods start' } : {})
  expect(await waited('gate', (waitedS) => (waitedS < blocksS ? 'not ready' : null), 0, inProgress)).toEqual(end)
})

test("a person's own check keeps its limit", async () => {
  expect(await waited('own check', onePodIn20s(6))).toEqual(['failed', 60])
})

test('an upload of 150 s does not count against the limit of a change, and earlier ones do not extend it', async () => {
  expect(await waited('change', (waitedS) => (waitedS >= 200 ? null : 'not yet'), 150)).toEqual(['finished', 200])
  expect(await waited('change', () => 'not yet', 150)).toEqual(['failed', 210])
})
