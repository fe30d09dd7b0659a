import { describe, expect, test } from 'vitest'
import { toolVersion } from '../../src/base/version.ts'
import type { EngineEvent } from '../../src/engine/events.ts'
import { standing } from '../../src/report/status-text.ts'
import { variants } from '../support/all-cases.ts'
import { prepare } from './base.ts'
import { inPlace } from './campaign.ts'
import { cutOff } from './cluster/evolve.ts'
import { apiServers } from './cluster/schedule.ts'
import { differences, endStateOf } from './end-state.ts'
import { killAt, networksOf, settle, walk } from './in-place.ts'
import { type Alter, play, runState, unaltered } from './play.ts'
import { brokenPromises } from './promises/all.ts'
import { isLocking } from './promises/promise.ts'
import { carriersOf } from './sick/new-pods.ts'
import type { Simulation } from './simulation.ts'

const { base, at, go, broken } = await walk()
const origin = endStateOf(base.simulation.state)
const names = Object.keys(base.simulation.state.nodes)
const allOn = (network: string) => Object.fromEntries(names.map((name) => [name, network]))
const downMs = 120_000
const running = '/var/lib/cni-migrate/handover/running'

function listening(simulation: Simulation) {
  const beganMs = simulation.state.nowMs
  const notes: { message: string; afterMs: number }[] = []
  const emit = (event: EngineEvent) => {
    if (event.kind === 'task-noted') notes.push({ message: event.message, afterMs: simulation.state.nowMs - beganMs })
  }
  const alter: Alter = (context) => ({ ...context, emit })
  return { notes, alter }
}

async function expectRolledBack(simulation: Simulation): Promise<void> {
  expect(await go(simulation, 'back')).toBe('arrived')
  await settle(simulation)
  expect(differences(origin, endStateOf(simulation.state))).toEqual([])
  expect(broken(simulation)).toEqual([])
}

test('a rollback from the trial says at once that the pods are back on flannel', async () => {
  const simulation = at('trial-holds')
  const { notes, alter } = listening(simulation)
  expect(await go(simulation, 'back', undefined, alter)).toBe('arrived')
  expect(notes).toMatchObject([
    { message: 'the pods are back on flannel' },
    { message: expect.stringMatching(/^the slowest node, \w+, switched in \d+ ms$/) },
  ])
  expect(notes[0]?.afterMs).toBeLessThan(2_000)
})

describe('in the trial', () => {
  // The first to be locked, the lifeboat and the canary.
  test.each(['s1', ...variants('s3', 'a1')])(
    '%s is off: the others go back, and it follows when it boots',
    async (down) => {
      const simulation = at('trial-holds')
      const { state, trace } = simulation
      simulation.powerOff(down, downMs)
      const sentBefore = trace.length
      const { notes, alter } = listening(simulation)
      expect(await go(simulation, 'back', undefined, alter)).toMatch(
        `${down} does not answer over SSH.\n3 of 4 nodes are on flannel`,
      )
      expect(notes[0]?.message).toMatch(`the pods are back on flannel, except on ${down}`)
      expect(notes[0]?.afterMs).toBeLessThan(5_000)
      expect(standing(await runState(simulation))).toMatch(`being rolled back: ${down} does not answer`)
      expect(trace.slice(sentBefore).filter((one) => one.kind === 'sent' && one.to === down)).toSatisfy((sent) =>
        sent.every(({ what }: { what: string }) => isLocking(what) || what.includes('"kind":"Node"')),
      )
      const withCilium = Object.values(state.nodes).filter(
        ({ handover, links }) => handover || links.some(({ name }) => /^(cilium|lxc)/.test(name)),
      )
      expect(withCilium.map(({ name }) => name)).toEqual([down])

      await simulation.idle(downMs + 60_000)
      expect(networksOf(simulation)[down]).toBe('flannel')
      expect(endStateOf(state).reach).toEqual(origin.reach)
      await expectRolledBack(simulation)
    },
  )

  test('a node is cut off and keeps running: its pods survive, and follow when it is back', async () => {
    const simulation = at('trial-holds')
    const { state } = simulation
    if (state.nodes.a1) cutOff(state, state.nodes.a1, downMs)
    expect(await go(simulation, 'back')).toMatch('a1 does not answer')
    expect(networksOf(simulation).a1).toBe('cilium')
    await simulation.idle(downMs + 30_000)
    expect(endStateOf(state).reach).toEqual(origin.reach)
    await expectRolledBack(simulation)
  })

  test('a rollback that comes before the node has read the decision waits for that', async () => {
    const simulation = at('trial-holds')
    simulation.powerOff('a1', downMs)
    const backMs = simulation.state.nowMs + downMs
    expect(await go(simulation, 'back')).toMatch('a1 does not answer')
    await simulation.idle(backMs - simulation.state.nowMs + 10)
    expect(networksOf(simulation).a1).toBe('cilium')
    await expectRolledBack(simulation)
  })

  test('a switch back needs nothing of the node that is off', async () => {
    const simulation = at('trial-holds')
    simulation.powerOff('a1', downMs)
    expect(await go(simulation, 'back', 'proved')).toMatch('a1 does not answer over SSH.\n3 of 4 nodes are on flannel')
    await simulation.idle(downMs + 60_000)
    expect(networksOf(simulation)).toEqual(allOn('flannel'))
    expect(await go(simulation, 'back', 'proved')).toBe('arrived')
    expect(await go(simulation, 'forward', 'switch')).toBe('arrived')
    expect([networksOf(simulation), broken(simulation)]).toEqual([allOn('cilium'), []])
  })

  test.each(['switch', ...variants('adopt', 'keeper')])(
    'killed in the undo of %s while a node is off, it goes on',
    async (id) => {
      const simulation = at('trial-holds')
      simulation.powerOff('a1', downMs)
      killAt(simulation, `task.afterUndo:${id}`)
      expect(await go(simulation, 'back')).toBe('killed')
      expect(await go(simulation, 'back')).toMatch('a1 does not answer')
      await simulation.idle(downMs + 60_000)
      await expectRolledBack(simulation)
    },
  )

  test('two servers that return while the rollback runs are taken along', async () => {
    const simulation = at('trial-holds')
    for (const name of ['s1', 's2']) simulation.powerOff(name, downMs)
    await expectRolledBack(simulation)
  })

  test("without etcd's quorum the rollback says so, and all nodes agree when the servers are back", async () => {
    const simulation = at('trial-holds')
    for (const name of ['s1', 's2']) simulation.powerOff(name, 10 * downMs)
    expect(await go(simulation, 'back')).toMatch(/etcd has no quorum.*may still name Cilium/s)
    await simulation.idle(10 * downMs + 60_000)
    expect(networksOf(simulation)).toEqual(allOn('cilium'))
    await expectRolledBack(simulation)
  })

  test("an earlier release's keeper is replaced before the switch back, and on a node that is off when it returns", async () => {
    const simulation = at('trial-holds')
    const { state, trace } = simulation
    for (const { files } of Object.values(state.nodes)) delete files[running]
    simulation.powerOff('a1', downMs)
    const sentBefore = trace.length
    const { notes, alter } = listening(simulation)
    expect(await go(simulation, 'back', 'proved', alter)).toMatch('a1 does not answer')
    const requests = trace
      .slice(sentBefore)
      .flatMap((one) => (one.kind === 'sent' ? one.words.filter((word) => /^(take-over|propose)$/.test(word)) : []))
    expect(requests).toEqual(['take-over', 'take-over', 'take-over', 'propose', 'propose', 'propose'])
    await simulation.idle(downMs + 60_000)
    expect(await go(simulation, 'back', 'proved', alter)).toBe('arrived')
    expect(notes.at(-1)?.message).toBe(
      `a1: replaced the keeper service (cni-migrate-handover) with the version from migrate ${toolVersion()}`,
    )
    expect(broken(simulation)).toEqual([])
  })
})

test.each(['commit', 'decision-gone'])('after %s, the others go back without a node that is off', async (id) => {
  const simulation = at(id)
  simulation.powerOff('a1', 5 * downMs)
  expect(await go(simulation, 'back')).toMatch('a1 does not answer')
  const { a1: _, ...others } = simulation.state.nodes
  expect(new Set(Object.values(others).flatMap(carriersOf))).toEqual(new Set(['flannel']))
  await simulation.idle(5 * downMs + 60_000)
  expect(endStateOf(simulation.state).reach).toEqual(origin.reach)
  await expectRolledBack(simulation)
})

describe('in the move all at once', async () => {
  const staged = await prepare({ ...inPlace, order: 'staged' })
  const before = endStateOf(staged.simulation.state)
  const back = (simulation: Simulation) => play(simulation, staged, 'back', 'stop', unaltered)

  test.each([['cni-seed', 'a1'], ['stop-servers', 's2'], ...variants(['cni-seed', 's2'], ['flags', 'a1'])])(
    'after %s, with %s off, the API is back before that node is',
    async (stepId, down) => {
      const simulation = staged.simulation.fork()
      await play(simulation, staged, 'forward', 'stop', unaltered, stepId)
      simulation.powerOff(down, 2 * downMs)
      expect(await back(simulation)).toEqual({ error: expect.stringContaining(`waits for ${down}`) })
      await simulation.idle(45_000)
      expect(apiServers(simulation.state).length).toBe(down === 'a1' ? 3 : 2)
      await simulation.idle(2 * downMs + 60_000)
      expect(endStateOf(simulation.state).reach).toEqual(before.reach)
      expect(await back(simulation)).toBe('rolled-back')
      await simulation.idle(60_000)
      expect(differences(before, endStateOf(simulation.state))).toEqual([])
      expect(brokenPromises({ base: staged, trace: simulation.trace, simulation })).toEqual([])
    },
  )
})
