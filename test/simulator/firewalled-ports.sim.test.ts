import { expect, test } from 'vitest'
import { prepare } from './base.ts'
import { scenarios } from './campaign.ts'
import { type Alter, play, unaltered } from './play.ts'

test('P26: a run in which a closed port opens does not finish, until it is closed again', async () => {
  const base = await prepare(scenarios[0])
  const simulation = base.simulation.fork()
  const { address } = simulation.state.nodes.s1
  const door = { what: 'port of s1', to: 'node:s1', address, port: 9100 }
  /** Simulated hosts have no ports of their own. This one is closed for the record, and open when it is compared. */
  const opening: Alter = (context) => ({
    ...context,
    reader: {
      ...context.reader,
      async read(families, targets, previous, records) {
        const facts = await context.reader.read(families, targets, previous, records)
        if (!families.includes('doors')) return facts
        return {
          ...facts,
          doors: records?.before
            ? facts.doors.map((one) => ({ ...one, outcome: 'open' }))
            : [{ ...door, outcome: 'timeout' }],
        }
      },
    },
  })
  expect(await play(simulation, base, 'forward', 'stop', opening)).toEqual({
    error: expect.stringMatching(/open now: port of s1.*\n.*"outside -> open:nodes:9100\/tcp"/),
  })
  expect(await play(simulation, base, 'forward', 'stop', unaltered)).toBe('finished')
})
