import { expect, test } from 'vitest'
import { prepare } from './base.ts'
import { configKey } from './cluster/cilium.ts'
import type { ClusterState } from './cluster/state.ts'
import { reachLines } from './end-state.ts'
import { type Alter, play, unaltered } from './play.ts'

const base = await prepare({
  servers: 3,
  agents: 1,
  hostPort: false,
  flags: 'config',
  order: 'staged',
  tunnelPort: 8473,
})

/** Calls `see` with the id of each step that has done or undone something. */
const afterEachTask =
  (see: (stepId: string) => void): Alter =>
  (context) => ({
    ...context,
    emit(event) {
      if (event.kind === 'task-done' || event.kind === 'undo-done') see(event.stepId)
    },
  })

test('there and back, pods move only under agents that started after the API was away', async () => {
  const simulation = base.simulation.fork()
  const agents = () => Object.values(simulation.state.cilium.agents)
  let stale: number[] = []
  const current: number[] = []
  const watching = (moving: string) =>
    afterEachTask((stepId) => {
      if (stepId === 'flags') stale = agents().map(({ serial }) => serial)
      if (stepId === moving)
        current.push(agents().filter(({ serial, ready }) => ready && !stale.includes(serial)).length)
    })
  expect(await play(simulation, base, 'forward', 'stop', watching('pods'))).toBe('finished')
  expect(current.splice(0)).toEqual([4, 4, 4, 4])
  expect(await play(simulation, base, 'back', 'stop', watching('pods-way-back'))).toBe('rolled-back')
  expect(current).toEqual([4, 4, 4, 4])
})

/** With a tunnel, an agent exits over this setting. */
const breakNewAgents = ({ objects }: ClusterState) =>
  Object.assign(objects[configKey]?.data ?? {}, { 'auto-direct-node-routes': 'true' })

test('if new agents do not start, the run stops, and the lifeboat keeps its agent', async () => {
  const simulation = base.simulation.fork()
  const breaking = afterEachTask((stepId) => {
    if (stepId === 'flags') breakNewAgents(simulation.state)
  })
  expect(await play(simulation, base, 'forward', 'stop', breaking)).toEqual({
    error: expect.stringContaining("Restart Cilium's agents"),
  })
  expect(Object.keys(simulation.state.cilium.agents)).toEqual([base.run.inventory.lifeboat])
  expect(await play(simulation, base, 'back', 'stop', unaltered)).toBe('rolled-back')
})

test('a rollback ends although the agents that it restarts never come back', async () => {
  const simulation = base.simulation.fork()
  expect(await play(simulation, base, 'forward', 'stop', unaltered)).toBe('finished')
  let agentsLeft: unknown
  const breaking = afterEachTask((stepId) => {
    if (stepId === 'cluster-way-back') breakNewAgents(simulation.state)
    if (stepId === 'pods-way-back') agentsLeft = Object.keys(simulation.state.cilium.agents)
  })
  expect(await play(simulation, base, 'back', 'stop', breaking)).toBe('rolled-back')
  expect(agentsLeft).toEqual([base.run.inventory.lifeboat])
  expect(reachLines(simulation.state)).toEqual(reachLines(base.simulation.state))
})
