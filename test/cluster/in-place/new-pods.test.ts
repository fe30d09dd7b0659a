import { expect, test } from 'vitest'
import { UnreachableError } from '../../../src/access/ssh/errors.ts'
import { holdingNewPods, newPodsHeld } from '../../../src/cluster/in-place/new-pods.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'

const pod = '10.42.0.9'

/**
 * A pod waits on s1, which knows it as 1000. The step lasts until it has started, or for six looks.
 * @param ofOther what a1 says of its address, look by look
 */
async function restarted(ofOther: (number | Error)[], policies = [{}]) {
  const [orders, notes, { promise, resolve }] = [[], new Map(), Promise.withResolvers<void>()]
  let [looks, releasedAfter] = [0, null]
  function answer(name: string, order: string, { released }) {
    orders.push(order)
    if (order === 'hold') {
      if (released.includes(pod)) releasedAfter ??= looks
      if (releasedAfter !== null || looks === 6) resolve()
      return { waiting: name === 's1' && releasedAfter === null ? [pod] : [] }
    }
    const identity = name === 's1' ? 1000 : ofOther[Math.min(looks++, ofOther.length - 1)]
    if (identity instanceof Error) throw identity
    return { isBuilt: true, identities: [identity] }
  }
  const get = (name: string) => ({
    run: async ({ argv, stdin }) => {
      const said = answer(name, argv.at(-1), JSON.parse(stdin.slice(stdin.lastIndexOf('\n') + 1).replace(/^[^{]*/, '')))
      return { kind: 'exited', code: 0, stdout: JSON.stringify(said), stderr: '' }
    },
  })
  const nodes = { s1: { handover: {} }, a1: { handover: {} }, joiner: { handover: null } }
  const look = async () => ({ kube: { reachable: true, policies, cilium: {} }, nodes })
  const world = { nodes: { names: Object.keys(nodes), get }, clock: new ToyClock(), look }
  const apply = async () => {
    orders.push('restart')
    if (policies.length > 0) await promise
  }
  const { operation } = holdingNewPods({ operation: { apply, undo: {} } }, 'K3s')
  await operation.apply(world, 's1', {}, noting(notes))
  return { releasedAfter, orders, notes: [...notes.values()] }
}

test('the hold begins before the restart, and a pod starts when all nodes take it for the same', async () => {
  const { releasedAfter, orders, notes } = await restarted([0, 999, 1000])
  expect(orders.filter((one) => one !== 'identify').slice(0, 3)).toEqual(['hold', 'hold', 'restart'])
  expect(releasedAfter).toBe(3)
  expect(notes).toEqual(['new pods were held back until all nodes knew them'])
  expect((await restarted([0])).releasedAfter).toBeNull()
})

test('a node that does not answer holds no pod up, and is named', async () => {
  const { releasedAfter, notes } = await restarted([new UnreachableError('a1: no route')])
  expect(releasedAfter).toBe(1)
  expect(notes).toContain('new pods may have started before a1 knew them: a1: no route')
})

test('without policies no pod is held', async () => {
  expect((await restarted([], [])).orders).toEqual(['restart'])
})

test.each([
  ['containerd://2.1.5-k3s1', 'fine', /waits until all nodes know it/],
  ['containerd://2.0.5-k3s2', 'warns', /^containerd on a1 is older than 2.1/],
])('with %s, the plan says what becomes of a new pod', (runtime, level, detail) => {
  const kube = {
    policies: [{}],
    cilium: {},
    nodes: [
      { name: 's1', runtime: 'containerd://2.2.0' },
      { name: 'a1', runtime },
    ],
  }
  expect(newPodsHeld({ kube }).map((one) => [one.level, one.detail])).toEqual([[level, expect.stringMatching(detail)]])
})

test('facts that do not name the runtime are not called fine', () => {
  expect(newPodsHeld({ kube: { policies: [{}], cilium: {}, nodes: [{ name: 's1' }, { name: 'a1' }] } })).toEqual([])
})
