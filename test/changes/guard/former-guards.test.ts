import { expect, test } from 'vitest'
import { formerGuardsEnded } from '../../../src/changes/guard/former-guards.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { FakeGuards, noting } from '../../support/fake-guards.ts'
import { someFacts } from '../../support/some-facts.ts'

test('waits for a guard that is still armed, notes what it did, and lets the agent start again', async () => {
  const guards = new FakeGuards()
  await guards.arm('s1', 'lost-run', { agent: true }, 30_000)
  const notes = new Map<string, string>()
  const world = { guards, clock: guards.clock } as unknown as World
  await formerGuardsEnded.apply(world, 's1', { runs: ['lost-run'], holdsAgent: false }, noting(notes))
  expect(guards.acts()).toEqual(['arm s1', 'forget s1', 'release s1'])
  expect([...guards.receipts.keys(), ...guards.held]).toEqual([])
  expect([...notes.values()]).toEqual([
    expect.stringMatching(/^s1: its guard timer fired at [\d:]+ UTC; done: set eth0 up, hold Cilium's agent down$/),
  ])
})

test('has nothing to do where no guard is left, or where old facts do not say', () => {
  const facts = someFacts()
  expect(formerGuardsEnded.diff(facts, 's1', undefined)).toBeNull()
  const node = facts.nodes.s1
  if (!node) throw new Error('fixture')
  node.guards = { runs: [], holdsAgent: false }
  expect(formerGuardsEnded.diff(facts, 's1', undefined)).toBeNull()
  node.guards = { runs: ['20260101-200000-1a2b'], holdsAgent: true }
  const change = formerGuardsEnded.diff(facts, 's1', undefined)
  expect(change && formerGuardsEnded.render(change).summary).toBe(
    "remove the guard timers (which restore a cut-off node's network) of the runs 20260101-200000-1a2b, and let Cilium's agent start again",
  )
  expect(change && formerGuardsEnded.diff(formerGuardsEnded.predict(facts, 's1', change), 's1', undefined)).toBeNull()
})
