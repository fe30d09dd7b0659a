import { expect, test } from 'vitest'
import { prepare } from './base.ts'
import { scenarios } from './campaign.ts'
import { play, unaltered } from './play.ts'

test('P16: a run after which pods reach no node does not finish, until they do', async () => {
  const base = await prepare(scenarios[0])
  const simulation = base.simulation.fork()
  simulation.state.cilium.dropsToNodes = true
  expect(await play(simulation, base, 'forward', 'stop', unaltered)).toEqual({
    error: expect.stringMatching(/pods reach the nodes\n +Found: .*kubelet of s1 .*timeout/),
  })
  delete simulation.state.cilium.dropsToNodes
  expect(await play(simulation, base, 'forward', 'stop', unaltered)).toBe('finished')
})
