import { expect, test } from 'vitest'
import { prepare } from './base.ts'
import { attemptFromOutside } from './cluster/reach.ts'
import { type Alter, play } from './play.ts'

test("a node's host port answers as soon as its pods have moved, there and back", async () => {
  const base = await prepare({
    servers: 1,
    agents: 1,
    hostPort: true,
    flags: 'config',
    order: 'staged',
    tunnelPort: 8473,
  })
  const simulation = base.simulation.fork()
  const seen: string[] = []
  const watching: Alter = (context) => ({
    ...context,
    emit(event) {
      const hasMoved = event.kind === 'task-done' && event.stepId === 'pods'
      const isBack = event.kind === 'undo-done' && event.stepId === 'pods-way-back'
      if (!hasMoved && !isBack) return
      seen.push(attemptFromOutside(simulation.state, simulation.state.nodes[event.target]?.address ?? '', 80))
    },
  })
  expect(await play(simulation, base, 'forward', 'stop', watching)).toBe('finished')
  expect(await play(simulation, base, 'back', 'stop', watching)).toBe('rolled-back')
  expect(seen).toEqual(['open', 'open', 'open', 'open'])
})
