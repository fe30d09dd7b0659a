/** With `--trial-for`, nobody watches the trial. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { exitCodes } from '../../src/base/errors.ts'
import { openText } from '../../src/inventory/load.ts'
import { makeCluster } from './cluster/make.ts'
import { networksOf } from './in-place.ts'
import { shapeWith } from './owner/deeds.ts'
import { Site } from './owner/site.ts'
import { runState } from './play.ts'
import { Simulation } from './simulation.ts'
import { resumeWithTrial } from './timed-trial.ts'
import { twoNodes } from './two-nodes.ts'

const opened = openText(twoNodes, '/simulated/inventory.yaml', { checkFiles: false })
const inTrial = new Site(new Simulation(makeCluster(shapeWith(1), 1)), opened.with(opened.named))
expect(await inTrial.type('run --until trial')).toBeNull()

beforeEach(() => {
  for (const stream of [process.stdout, process.stderr]) vi.spyOn(stream, 'write').mockReturnValue(true)
})
afterEach(() => void vi.restoreAllMocks())

const trialMs = 330_000

/** Cilium drops the pods' packets to the nodes for a part of the trial. The checks come once a minute. */
async function trialWithBreak(fromMs: number, toMs = 3_600_000) {
  const site = inTrial.fork()
  const { simulation, state } = site
  const startMs = state.nowMs
  simulation.wakeAfter(fromMs, () => Object.assign(state.cilium, { dropsToNodes: true }))
  simulation.wakeAfter(toMs, () => delete state.cilium.dropsToNodes)
  const error = await resumeWithTrial(site, trialMs).catch((thrown) => thrown)
  return { error, simulation, run: await runState(site.runs[0]), tookMs: state.nowMs - startMs }
}

test.each([
  ['at two checks in a row', 30_000, true],
  ['only at the end', trialMs - 10_000, false],
])(
  'a path that is broken %s switches the pods back to flannel, and nothing is committed',
  async (_when, fromMs, isEarly) => {
    const { error, simulation, run, tookMs } = await trialWithBreak(fromMs)
    expect(error).toMatchObject({
      exitCode: exitCodes.worse,
      message: expect.stringMatching(/^switched back to flannel, .*pods reach the nodes/s),
    })
    expect(networksOf(simulation)).toEqual({ s1: 'flannel', a1: 'flannel' })
    expect(run.checkpoints.at(-1)).toBe('proved')
    // The step `commit` begins with a check. Its first change would be a task.
    expect([...(run.steps.get('commit')?.tasks.keys() ?? [])]).toEqual([])
    expect(tookMs < trialMs).toBe(isEarly)
  },
)

test('a path that is broken at one check and then recovers does not keep the run from its commit', async () => {
  const { error, run } = await trialWithBreak(30_000, 100_000)
  expect([error, run.finished]).toEqual([undefined, 'done'])
})
