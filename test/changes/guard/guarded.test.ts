import { beforeEach, expect, test } from 'vitest'
import { CommandFailedError } from '../../../src/access/ssh/errors.ts'
import { type AgentInUndo, guarded } from '../../../src/changes/guard/guarded.ts'
import { guardMs } from '../../../src/changes/guard/network-guards.ts'
import { bind, type ChangeStep, CLUSTER, type Operation } from '../../../src/engine/model.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { FakeGuards, noting } from '../../support/fake-guards.ts'
import { someFacts } from '../../support/some-facts.ts'

let guards: FakeGuards
let world: World
let done: string[]
beforeEach(() => {
  guards = new FakeGuards()
  done = []
  world = { nodes: { names: ['s1', 's2'] }, guards, clock: guards.clock } as unknown as World
})

const guardedNow = () => [...guards.armed.keys()].join(' ')
const operation: Operation<Facts, World, undefined, { before: string | null }> = {
  name: 'test',
  reads: [],
  diff: () => ({ before: null }),
  predict: (facts) => facts,
  fingerprint: () => null,
  render: () => ({ summary: 'x' }),
  apply: async () => void done.push(`apply under ${guardedNow()}`),
  verify: async () => void done.push(`verify under ${guardedNow()}`),
  undo: {
    how: 'back',
    run: async () => void done.push(`undo under ${guardedNow()}, held ${[...guards.held].join(' ')}`),
  },
}
const step = (more: Partial<ChangeStep<Facts, World>> = {}, agentInUndo: AgentInUndo = 'needed') =>
  guarded(
    {
      kind: 'change',
      id: 'x',
      title: 'X',
      why: 'because',
      risk: 'none',
      order: 'serial',
      timeoutMs: 60_000,
      operation: bind(operation, () => undefined),
      targets: () => [CLUSTER],
      ...more,
    },
    {
      scope: () => ({ agent: true, tables: [] }),
      does: 'puts itself back',
      agentInUndo: (change) => ((change as { before: string | null }).before === null ? 'taken-away' : agentInUndo),
    },
  )

test('guards a step on the cluster on every node, from apply until it is verified', async () => {
  const { operation: own } = step()
  const task = noting(new Map())
  await own.apply(world, CLUSTER, { before: null }, task)
  await own.verify(world, CLUSTER, { before: null }, task)
  expect(done).toEqual(['apply under s1 s2', 'verify under s1 s2'])
  expect(guardedNow()).toBe('')
})

test.each([
  { applyMs: 0, armed: 1 },
  { applyMs: 70_000, armed: 2 },
])('after $applyMs ms of work, the guard is armed $armed times before it is disarmed', async ({ applyMs, armed }) => {
  const slow = { ...operation, apply: () => guards.clock.sleep(applyMs) }
  const { operation: own } = step({ operation: bind(slow, () => undefined) })
  const task = noting(new Map())
  await own.apply(world, 's2', { before: null }, task)
  await own.verify(world, 's2', { before: null }, task)
  expect(guards.acts().filter((act) => act === 'arm s2')).toHaveLength(armed)
  expect([done, guardedNow()]).toEqual([['verify under s2'], ''])
})

test('guards only the nodes that a step on the cluster can cut off, and ends the guards that an attempt left elsewhere', async () => {
  world = { ...world, nodes: { names: ['s1', 's2', 's3'] }, look: async () => someFacts() }
  const plain = { operation: bind(operation, () => undefined) }
  const own = guarded(plain, { scope: () => ({ agent: true, tables: [] }), does: 'x', only: () => ['s1'] })
  await guards.arm('s3', 'r', { agent: true }, guardMs)
  const task = noting(new Map())
  await own.operation.apply(world, CLUSTER, { before: null }, task)
  await own.operation.verify(world, CLUSTER, { before: null }, task)
  expect([done, guardedNow()]).toEqual([['apply under s3 s1', 'verify under s3 s1'], ''])
  expect(own.guard(someFacts(), [CLUSTER]).targets).toEqual(['s1'])
})

test('undo goes on where no guard can be armed, with a note, and guards the other nodes', async () => {
  const arm = guards.arm.bind(guards)
  guards.arm = (node, ...more) =>
    node === 's1' ? Promise.reject(new CommandFailedError('No space left on device', 1, '', {})) : arm(node, ...more)
  guards.held.add('s1')
  const notes = new Map()
  await step().operation.undo.run(world, CLUSTER, { before: 'x' }, noting(notes))
  expect([done, guardedNow()]).toEqual([['undo under s2, held '], ''])
  expect([...notes.values()]).toEqual([
    's1: the rollback could not arm a guard timer on this node (to restore its network if it is cut off), and continues without one: No space left on device',
  ])
})

test('undo waits for a node that does not answer, unless it is known to be down', async () => {
  guards.cut.add('s1')
  const { undo } = step().operation
  await expect(undo.run(world, CLUSTER, { before: null }, noting(new Map()))).rejects.toThrow('s1: no answer')
  await undo.run(world, CLUSTER, { before: null }, { ...noting(new Map()), down: ['s1'] })
  expect(done).toEqual(['undo under s2, held '])
})

test('guards a step on a node there only', async () => {
  await step().operation.apply(world, 's2', { before: null }, noting(new Map()))
  expect(done).toEqual(['apply under s2'])
})

test('also guards the check of a step that a resume finds done', async () => {
  await step().operation.verify(world, CLUSTER, { before: null }, noting(new Map()))
  expect(done).toEqual(['verify under s1 s2'])
  expect(guardedNow()).toBe('')
})

test.each([
  { before: null, held: 's1', why: 'an uninstall lets the agent start again only when Cilium is gone' },
  { before: 'former values', held: '', why: 'restoring old values lets the agent start first' },
])('undo: $why', async ({ before, held }) => {
  guards.held.add('s1')
  const { undo } = step().operation
  if (!('run' in undo)) throw new Error('there is no undo')
  await undo.run(world, CLUSTER, { before }, noting(new Map()))
  expect(done).toEqual([`undo under s1 s2, held ${held}`])
  expect(guards.held.size).toBe(0)
  expect(guardedNow()).toBe('')
})

test('undo with `left` keeps a stopped agent stopped: the cause of its crash may still be there', async () => {
  guards.held.add('s2')
  const { undo } = step({}, 'left').operation
  if (!('run' in undo)) throw new Error('there is no undo')
  await undo.run(world, CLUSTER, { before: 'x' }, noting(new Map()))
  expect(done).toEqual(['undo under s1 s2, held s2'])
  expect([...guards.held]).toEqual(['s2'])
  expect(guardedNow()).toBe('')
})

test('undo disarms the guards of a half-done step that needs no undo', async () => {
  const half = step({ operation: bind({ ...operation, undo: { notNeeded: 'it comes back' } }, () => undefined) })
  await half.operation.apply(world, CLUSTER, { before: null }, noting(new Map()))
  expect(guardedNow()).toBe('s1 s2')
  const { undo } = half.operation
  if (!('run' in undo)) throw new Error('there is no undo')
  expect(undo.how).toContain('it comes back')
  await undo.run(world, CLUSTER, { before: null }, noting(new Map()))
  expect(guardedNow()).toBe('')
  expect(done).toEqual(['apply under s1 s2'])
})

test('the plan shows where the guards are, their time, and what they do', () => {
  const facts = someFacts()
  const all = { targets: Object.keys(facts.nodes), timeMs: guardMs, does: 'puts itself back' }
  expect(step().guard?.(facts, [CLUSTER])).toEqual(all)
  expect(step().guard?.(facts, ['s2'])).toEqual({ ...all, targets: ['s2'] })
})
