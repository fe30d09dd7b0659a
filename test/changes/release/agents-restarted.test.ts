import { beforeEach, describe, expect, test } from 'vitest'
import type { KindRef } from '../../../src/access/kube/api.ts'
import { ciliumAgentsRestarted } from '../../../src/changes/release/agents-restarted.ts'
import { withoutRollout } from '../../../src/cluster/values/routing-values.ts'
import { CLUSTER } from '../../../src/engine/model.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { agentsRollback, restartInFormerMode } from '../../../src/moves/stages/agents.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { releaseRecord } from '../../simulator/cluster/cilium.ts'
import { FakeGuards, noting } from '../../support/fake-guards.ts'
import { memoryBackups } from '../../support/memory-backups.ts'
import { route, routedFacts, someValues } from '../../support/routed-facts.ts'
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

describe.each([
  ['as noted today', {}],
  ['as 0.7.0 noted it', { values: undefined }],
])('the rollback of the agents, %s', (_, over) => {
  const former = someValues('tunnel')
  const operation = agentsRollback({ inventory: someInventory, facts: routedFacts('tunnel') }, restartInFormerMode)
  const note = () => ({ remember: { ...operation.diff(routedFacts('tunnel'), CLUSTER, undefined).remember, ...over } })

  let facts: Facts
  let done: string[]
  let guards: FakeGuards
  beforeEach(() => {
    facts = routedFacts('tunnel')
    done = []
    guards = new FakeGuards()
  })

  /** The old values are restored, except the update strategy, and all agents were replaced during the run. */
  function allReplaced(): void {
    const { cilium } = facts.kube
    if (cilium.chart) cilium.chart.values = withoutRollout(former)
    if (cilium.daemonSet) cilium.daemonSet.strategy = 'OnDelete'
    for (const agent of cilium.agents) agent.name = `native-${agent.node}`
    for (const { node } of cilium.agents) route(facts, node, 'native')
  }

  /** Answers as if the kubelets and helm worked at once. */
  const kube = {
    get: async () => null,
    list: async () => [releaseRecord('1.17.6', facts.kube.cilium.chart?.values ?? '')],
    delete: async (_kind: KindRef, name: string) => {
      done.push(`${name} under ${[...guards.armed.keys()].length} guards`)
      const { agents } = facts.kube.cilium
      const agent = agents.find((one) => one.name === name)
      if (!agent) return
      agent.name = `tunnel-${agent.node}`
      route(facts, agent.node, 'tunnel')
    },
    patch: async ({ kind }: KindRef, _name: string, _namespace: string, patch: { spec: { valuesContent: string } }) => {
      done.push(`${kind} ${patch.spec.valuesContent === former ? 'with the old values' : 'with others'}`)
      const { chart, daemonSet } = facts.kube.cilium
      if (chart) chart.values = patch.spec.valuesContent
      if (daemonSet) daemonSet.strategy = 'RollingUpdate'
    },
  }

  async function goBack(): Promise<void> {
    const change = note()
    if (change === null || !('run' in operation.undo)) throw new Error('no undo')
    const world = {
      inventory: someInventory,
      backups: memoryBackups(),
      kube,
      guards,
      clock: guards.clock,
      nodes: { names: Object.keys(facts.nodes) },
      look: async () => facts,
    }
    await operation.undo.run(world as unknown as World, CLUSTER, change, noting(new Map()))
  }

  test('does nothing if nothing has changed', async () => {
    await goBack()
    expect(done).toEqual([])
  })

  test('restarts the agents under guards, then restores the update strategy', async () => {
    allReplaced()
    await goBack()
    expect(done).toEqual([
      ...['s1', 's2', 's3', 'a1'].map((node) => `native-${node} under 4 guards`),
      'HelmChart with the old values',
    ])
    expect(guards.armed.size).toBe(0)
  })

  test('does not restart agents that still run since before the run', async () => {
    const { chart, daemonSet } = facts.kube.cilium
    if (chart) chart.values = withoutRollout(former)
    if (daemonSet) daemonSet.strategy = 'OnDelete'
    await goBack()
    expect(done).toEqual(['HelmChart with the old values'])
  })

  test('after an interruption with all agents deleted, waits for the new ones', async () => {
    allReplaced()
    const { agents } = facts.kube.cilium
    facts.kube.cilium.agents = []
    const sleep = guards.clock.sleep.bind(guards.clock)
    let slept = 0
    guards.clock.sleep = async (ms, signal) => {
      await sleep(ms, signal)
      if (ms !== 1_000 || ++slept < 3) return
      facts.kube.cilium.agents = agents
      for (const { node } of agents) route(facts, node, 'tunnel')
    }
    await goBack()
    expect(slept).toBe(3)
    expect(done).toEqual(['HelmChart with the old values'])
  })
})
