import { expect, test } from 'vitest'
import { prepare } from './base.ts'
import { reachLines } from './end-state.ts'
import { type Alter, play, unaltered } from './play.ts'

test('while a rollback has moved back only some nodes, allowed pairs connect; at its end, no others do', async () => {
  const base = await prepare({
    servers: 3,
    agents: 1,
    hostPort: true,
    flags: 'mixed',
    order: 'staged',
    tunnelPort: 8473,
  })
  const before = reachLines(base.simulation.state)
  const simulation = base.simulation.fork()
  expect(await play(simulation, base, 'forward', 'stop', unaltered)).toBe('finished')

  const lostAfter: Record<string, string[]> = {}
  const watching: Alter = (context) => ({
    ...context,
    emit(event) {
      if (event.kind !== 'undo-done' || event.stepId !== 'pods-way-back') return
      const now = reachLines(simulation.state)
      lostAfter[event.target] = before.filter((line) => line.endsWith(': ok') && !now.includes(line))
    },
  })
  expect(await play(simulation, base, 'back', 'stop', watching)).toBe('rolled-back')
  expect(lostAfter).toEqual({ s1: [], s2: [], s3: [], a1: [] })
  expect(reachLines(simulation.state)).toEqual(before)
  expect(JSON.stringify(Object.values(simulation.state.nodes).map(({ tables }) => tables))).not.toContain('ADMIT')
})
