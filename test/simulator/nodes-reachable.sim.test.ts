import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { planNow, prepare } from './base.ts'
import { inPlace } from './campaign.ts'
import { emptyDisk } from './operator/disk.ts'
import { play, unaltered } from './play.ts'
import { podsUndisturbed } from './promises/pods-undisturbed.ts'

test('a moved cluster gets the value beside ServiceLB, every agent restarts, and a rollback undoes both', async () => {
  const { run, simulation, ...rest } = await prepare({ ...inPlace, servers: 1 })
  const { inventory } = run
  const exposed = { ...inventory, cilium: { ...inventory.cilium, values: { defaultLBServiceIPAM: 'lbipam' } } }
  const planned = await planNow(simulation, exposed, 'k3s-flannel-to-cilium-in-place', {})
  const move = { ...rest, simulation, run: { ...run, ...planned, inventory: exposed } }
  expect(await play(simulation, move, 'forward', 'stop', unaltered)).toBe('finished')
  await simulation.idle(60_000)
  simulation.disk = emptyDisk()

  const installed = () => parse(simulation.state.cilium.release?.values ?? '')
  const agents = () => Object.entries(simulation.state.cilium.agents).map(([node, { serial }]) => `${node} ${serial}`)
  const [before, oldAgents] = [installed(), agents()]
  const repair = {
    ...move,
    run: { ...run, ...(await planNow(simulation, inventory, 'after-update', {})), runId: 'repair' },
  }
  expect(await play(simulation, repair, 'forward', 'stop', unaltered)).toBe('finished')
  expect(installed()).toEqual({ ...before, defaultLBServiceIPAM: 'none' })
  const newAgents = agents()
  expect(newAgents.filter((name) => !oldAgents.includes(name))).toHaveLength(oldAgents.length)
  expect((await planNow(simulation, inventory, 'after-update', {})).plan.steps).toEqual([])

  expect(await play(simulation, repair, 'back', 'stop', unaltered)).toBe('rolled-back')
  expect(installed()).toEqual(before)
  expect(agents().filter((name) => !newAgents.includes(name))).toHaveLength(oldAgents.length)
  expect(podsUndisturbed.broken({ base: move, trace: simulation.trace, simulation })).toEqual([])
})
