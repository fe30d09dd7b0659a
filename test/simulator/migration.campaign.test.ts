import { expect, test } from 'vitest'
import { sampleOrAll } from '../support/all-cases.ts'
import { afterMove, prepareScenario, runSeed, scenarios, scheduleOf } from './campaign.ts'
import { differences, endStateOf } from './end-state.ts'
import { faultKinds } from './faults.ts'
import { sampleSeeds } from './keeps.ts'
import { play, unaltered } from './play.ts'

// Node by node, five nodes take as long as all other scenarios together.
const quick = scenarios.filter(({ order, agents }) => order !== 'live' || agents < 2)

test.each(sampleOrAll(quick, [...scenarios]))(
  '$servers servers, $agents agents, $order: a whole migration and its way back',
  async (scenario) => {
    const { base, simulation } = await afterMove(scenario)
    const origin = endStateOf(base.simulation.state)
    const end = endStateOf(simulation.state)
    const moved = Object.values(simulation.state.nodes)
      .flatMap(({ sandboxes }) => sandboxes)
      .filter(({ ready, network }) => ready && network !== 'host')
    expect(new Set(moved.map(({ network }) => network))).toEqual(new Set(['cilium']))
    expect(differences(origin, end).length).toBeGreaterThan(100)
    // Who reaches whom is the same on either network, denied pairs included.
    expect(end.reach).toEqual(origin.reach)
    expect(new Set(end.reach?.map((line) => line.split(': ')[1]))).toEqual(new Set(['ok', 'timeout']))
    expect(await play(simulation, base, 'back', 'stop', unaltered)).toBe('rolled-back')
    await simulation.idle(60_000)
    expect(differences(origin, endStateOf(simulation.state))).toEqual([])
  },
)

test('the sample of seeds has each kind of fault', () => {
  const drawn = sampleSeeds.flatMap((seed) => scheduleOf(seed, []).faults.map(({ kind }) => kind))
  expect(new Set(drawn)).toEqual(new Set(faultKinds))
})

test('the same seed gives the same run', async () => {
  const prepared = await prepareScenario(scenarios[0])
  const [first, second] = [await runSeed(prepared, 12), await runSeed(prepared, 12)]
  expect(second).toEqual(first)
  expect((await runSeed(prepared, 16)).history).not.toEqual(first.history)
})
