import { expect } from 'vitest'
import { sampleOrAll } from '../support/all-cases.ts'
import type { Base } from './base.ts'
import { differences, endStateOf } from './end-state.ts'
import { play, unaltered } from './play.ts'
import type { Simulation } from './simulation.ts'

const idleMs = 60_000

/**
 * A run from `start` that is killed at instants spread over the whole of it, and resumed, ends as one that was not.
 * @param parts into how many the instants cut the run, with ALL_CASES=1
 * @param mayDiffer lines of the end state that depend on the moment of the kill
 * @param tries what is said to drift by each process after the kill; one of them has to come to the end
 */
export async function expectKilledAnywhere(
  start: Simulation,
  base: Base,
  {
    parts = 24,
    tries = ['stop', 'stop', 'accept', 'accept'],
    mayDiffer = () => false,
  }: { parts?: number; tries?: readonly ('stop' | 'accept')[]; mayDiffer?: (line: string) => boolean } = {},
): Promise<void> {
  const whole = start.fork()
  expect(await play(whole, base, 'forward', 'stop', unaltered)).toBe('finished')
  await whole.idle(idleMs)
  const end = endStateOf(whole.state)
  const span = whole.instants - start.instants
  const stride = sampleOrAll(parts / 4, 1)
  for (let part = stride; part < parts; part += stride) {
    const when = `killed in part ${part}`
    const simulation = start.fork()
    simulation.faults = [{ at: start.instants + Math.round((span * part) / parts), kind: 'kill', chance: 0 }]
    expect(await play(simulation, base, 'forward', 'stop', unaltered), when).toBe('killed')
    let ended: unknown = 'killed'
    for (const drift of tries) {
      if (ended === 'finished') break
      await simulation.idle(idleMs)
      ended = await play(simulation, base, 'forward', drift, unaltered)
    }
    expect(ended, when).toBe('finished')
    await simulation.idle(idleMs)
    const different = differences(end, endStateOf(simulation.state)).filter((line) => !mayDiffer(line))
    expect(different, when).toEqual([])
  }
}
