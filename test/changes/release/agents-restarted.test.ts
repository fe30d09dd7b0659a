import { describe, expect, test } from 'vitest'
import { ciliumAgentsRestarted } from '../../../src/changes/release/agents-restarted.ts'
import { CLUSTER } from '../../../src/engine/model.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'
import { route, routedFacts } from '../../support/routed-facts.ts'
import { someInventory } from '../../support/some-facts.ts'

describe('ciliumAgentsRestarted', () => {
  const wanted = { mode: 'tunnel' as const, tunnelPort: 8473, outdated: [] as string[] }
  const diff = (facts: Facts, over = {}) => ciliumAgentsRestarted.diff(facts, CLUSTER, { ...wanted, ...over })
  const all = ['cilium-of-a1', 'cilium-of-s1', 'cilium-of-s2', 'cilium-of-s3']

  test('restarts all agents if one node is in the old mode, one agent is not ready, or one is outdated', () => {
    expect(diff(routedFacts('tunnel'))).toBeNull()
    const oneNative = routedFacts('tunnel')
    route(oneNative, 's3', 'native')
    const oneWaits = routedFacts('tunnel')
    oneWaits.kube.cilium.daemonSet = { desired: 4, ready: 3, updated: 4, generation: 2, observed: 2 }
    for (const facts of [oneNative, oneWaits]) expect(diff(facts)?.agents).toEqual(all)
    expect(diff(routedFacts('tunnel'), { outdated: ['cilium-of-s2'] })?.agents).toEqual(all)
  })

  test('deletes all agents at the same time', async () => {
    const deleted: string[] = []
    const together: (() => void)[] = []
    const kube = {
      delete: (_kind: object, name: string) =>
        new Promise<void>((resolve) => {
          deleted.push(name)
          together.push(resolve)
          // No deletion finishes before all have begun.
          if (together.length === all.length) for (const go of together) go()
        }),
    }
    const change = { mode: 'tunnel' as const, tunnelPort: 8473, agents: all }
    await ciliumAgentsRestarted.apply({ kube } as unknown as World, CLUSTER, change, noting(new Map()))
    expect(deleted.sort()).toEqual(all)
  })

  test('waits until the old agents are gone, the new ones are ready, and every node routes in the new mode', async () => {
    const change = { mode: 'native' as const, tunnelPort: 8473, agents: all }
    const fresh = (facts: Facts) => {
      for (const agent of facts.kube.cilium.agents) agent.name = `new-${agent.node}`
      return facts
    }
    const waits = fresh(routedFacts('native'))
    waits.kube.cilium.daemonSet = { desired: 4, ready: 3, updated: 4, generation: 2, observed: 2 }
    const oneLate = fresh(routedFacts('native'))
    route(oneLate, 'a1', 'tunnel')
    const stages = [routedFacts('native'), waits, oneLate]
    const said: string[] = []
    const task = { ...noting(new Map()), say: (line: string) => void said.push(line) }
    const look = async () => stages.shift() ?? fresh(routedFacts('native'))
    const world = { look, clock: new ToyClock(), inventory: someInventory } as unknown as World
    await ciliumAgentsRestarted.verify(world, CLUSTER, change, task)
    expect(said).toEqual([
      expect.stringContaining('4 of 4 old agents still run'),
      expect.stringContaining('3 of 4 agents are ready'),
      expect.stringContaining('a1: the interface cilium_vxlan still exists'),
    ])
  })
})
