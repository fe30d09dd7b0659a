import { beforeAll, expect, test } from 'vitest'
import { describeCommand } from '../../src/access/ssh/run.ts'
import { sampleOrAll } from '../support/all-cases.ts'
import { oneChange, prepareScenario, scenarios } from './campaign.ts'
import { differences, endStateOf } from './end-state.ts'
import { play, unaltered } from './play.ts'
import { brokenPromises } from './promises/all.ts'
import { isLocking } from './promises/promise.ts'
import type { Simulation } from './simulation.ts'

/** The commands that `run` sent to nodes to change them, in order. Requests to the API are JSON. */
const writesSince = (from: Simulation, run: Simulation): string[] =>
  run.trace
    .slice(from.trace.length)
    .flatMap((entry) => (entry.kind === 'sent' && !entry.what.startsWith('{') ? [entry.what] : []))

/** `systemctl stop`, `[iptables-remove] ip-nft`: on one node as good as on all. */
const kindOf = (what: string) => what.split(' ').slice(0, 2).join(' ')

let prepared: Awaited<ReturnType<typeof prepareScenario>>
/** In each step, the first command of each kind: the moment before the step, and the command's place among its writes. */
const cases: { moment: Simulation; nth: number; what: string }[] = []

beforeAll(async () => {
  prepared = await prepareScenario(scenarios[0])
  for (const moment of prepared.moments) {
    const undisturbed = moment.fork()
    await play(undisturbed, prepared.base, 'forward', 'stop', oneChange())
    const writes = writesSince(moment, undisturbed)
    for (const [nth, what] of writes.entries())
      if (!isLocking(what) && writes.findIndex((other) => kindOf(other) === kindOf(what)) === nth)
        cases.push({ moment, nth, what })
  }
})

/** A step goes on without these, so there may be no second try. They run 2 s late. */
const optional = /^\S+ \[(follow-targets|renew-guard)\]/

/**
 * Loses the connection of one command, and lets its node run it when the same is sent again: the second try has then looked at
 * the node and found the work undone.
 * @returns whether that has happened yet
 */
function race(simulation: Simulation, nth: number, lagMs: number): () => boolean {
  let writes = 0
  let late = null
  let hasRaced = false
  simulation.isLate = (node, command) => {
    if (command.mode !== 'write') return false
    const kind = `${node} ${kindOf(describeCommand(command))}`
    if (writes++ === nth) {
      late = { kind, command }
      hasRaced = optional.test(kind)
      if (hasRaced) simulation.carryOut(node, command, 2_000)
      return true
    }
    if (!hasRaced && kind === late?.kind) {
      hasRaced = true
      simulation.carryOut(node, late.command, lagMs)
    }
    return false
  }
  return () => hasRaced
}

test.each([
  ['just before', 0, 0],
  ['2 s after', 2_000, 6],
])('a command that was cut off and runs %s its second try does no harm', async (_when, lagMs, offset) => {
  const { base, end } = prepared
  const unraced: string[] = []
  const sample = cases.filter((_, at) => at % 12 === offset)
  for (const { moment, nth, what } of sampleOrAll(sample, cases)) {
    const simulation = moment.fork()
    const hasRaced = race(simulation, nth, lagMs)
    await play(simulation, base, 'forward', 'stop', oneChange())
    // One resume must do: a second would hide that the first failed.
    expect.soft(await play(simulation, base, 'forward', 'stop', unaltered), what).toBe('finished')
    await simulation.idle(60_000)
    expect.soft(differences(end, endStateOf(simulation.state)), what).toEqual([])
    expect.soft(brokenPromises({ base, trace: simulation.trace, simulation }), what).toEqual([])
    if (!hasRaced()) unraced.push(what)
  }
  expect(cases.length).toBeGreaterThan(30)
  expect(unraced).toEqual([])
})
