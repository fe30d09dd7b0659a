import { expect, test, vi } from 'vitest'
import { KubeUnreachableError } from '../../../src/access/kube/errors.ts'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { readPods } from '../../../src/access/kube/read.ts'
import { ReconnectedError, UnreachableError } from '../../../src/access/ssh/errors.ts'
import { FailedError } from '../../../src/base/errors.ts'
import { nodesThatMustKnow } from '../../../src/moves/gentle-restart/must-know.ts'
import { holdingNewPods, longestPodWaitMs } from '../../../src/moves/gentle-restart/new-pods.ts'
import { RolloutPause } from '../../../src/moves/gentle-restart/rollout-pause.ts'
import { keepServices, releaseServices } from '../../../src/moves/gentle-restart/services-kept.ts'
import { newPodsHeld } from '../../../src/moves/in-place/checks.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'

const pod = { address: '10.42.0.9', namespace: 'shop' }
const policy = (spec: object, namespace = 'shop') => ({ namespace, name: 'p', spec: policySpecSchema.parse(spec) })
const fromNeighbours = policy({ ingress: [{ from: [{ podSelector: {} }] }] })

/** Each of `guarded` has a pod in the namespace shop. */
const kubeOf = (policies: object[], guarded: string[], cilium = {}) => ({
  reachable: true,
  nodes: [],
  policies,
  cilium,
  services: [{ namespace: 'shop', name: 'web', selector: { app: 'web' } }],
  namespaces: ['shop', 'other'].map((name) => ({ name, labels: { name } })),
  pods: guarded.map((node) => ({ namespace: 'shop', node, phase: 'Running', labels: {}, hostNetwork: false })),
})

/**
 * Nodes on a toy clock. From `podAtMs` on, a pod waits on s1, which knows it as 1000.
 * @param identityOn what another node says of its address, by the time
 * @param podsAt what the API lists, by the time and the time of that pod's release
 * @param answerOf what a sick node says
 * @param more keys of each task
 */
function cluster({
  agents = ['a1'],
  guarded = agents,
  policies = [fromNeighbours],
  podAtMs = 1_000,
  identityOn = (_node: string, _atMs: number): number | Error => 1000,
  podsAt = (_atMs: number, _releasedAtMs: number | null): object[] => [],
  answerOf = (_node: string, _request: string): object | undefined => undefined,
  more = {},
}) {
  const clock = new ToyClock()
  const beganMs = clock.nowMs()
  const now = () => clock.nowMs() - beganMs
  const seen = { requests: [], releasedAtMs: null, notes: new Map() }
  async function answer(node: string, request: string, given) {
    seen.requests.push({ node, request, atMs: now(), ...given })
    const sick = answerOf(node, request)
    if (sick !== undefined) return await sick
    if (request === 'identify') {
      const identity = node === 's1' ? 1000 : identityOn(node, now())
      if (identity instanceof Error) throw identity
      return { isBuilt: true, identities: given.addresses.map(() => identity) }
    }
    const hasPod = node === 's1' && seen.releasedAtMs === null
    await clock.sleep(hasPod ? Math.min(given.waitMs, Math.max(0, podAtMs - now())) : given.waitMs)
    if (!hasPod || now() < podAtMs) return { waiting: [], longestWaitMs: 0 }
    if (given.released.includes(pod.address)) seen.releasedAtMs = now()
    return { waiting: seen.releasedAtMs === null ? [pod] : [], longestWaitMs: now() - podAtMs }
  }
  const get = (name: string) => ({
    run: async ({ argv, stdin }) => {
      const given = JSON.parse(stdin.slice(stdin.lastIndexOf('\n') + 1).replace(/^[^{]*/, ''))
      return { kind: 'exited', code: 0, stdout: JSON.stringify(await answer(name, argv.at(-1), given)), stderr: '' }
    },
  })
  const nodes = { ...Object.fromEntries(['s1', ...agents].map((name) => [name, { handover: {} }])), joiner: {} }
  const facts = { kube: kubeOf(policies, guarded), nodes }
  const kube = { list: async () => podsAt(now(), seen.releasedAtMs) }
  const world = { nodes: { names: Object.keys(nodes), get }, kube, clock, look: async () => facts }
  /** Each of the tasks applies and verifies, for `takesMs` each. */
  async function step(restarts: 'K3s' | 'agents', takesMs: number, targets = ['s1']) {
    const work = async () => {
      seen.requests.push({ request: 'restart' })
      await clock.sleep(takesMs)
    }
    const { operation } = holdingNewPods({ operation: { apply: work, verify: work, undo: {} } }, restarts)
    const run = async (target: string, task = { ...noting(seen.notes), ...more }) => {
      await operation.apply(world, target, {}, task)
      await operation.verify(world, target, {}, task)
    }
    await Promise.all(targets.map((target) => run(target)))
  }
  /** Waves of one node, with no check between them. @returns when each began */
  async function inWaves(count: number, apply = (..._given) => clock.sleep(20_000)) {
    const { operation, waves } = holdingNewPods(
      { operation: { apply, undo: {} }, waves: { next: async () => ['s1'] } },
      'K3s',
    )
    const began: number[] = []
    while (began.length < count) {
      await waves.next(world, {}, { ...noting(seen.notes), ...more })
      began.push(now())
      await operation.apply(world, 's1', {}, noting(seen.notes))
    }
    return began
  }
  return {
    seen,
    step,
    inWaves,
    facts,
    clock,
    world,
    sent: (request: string) => seen.requests.filter((one) => one.request === request),
  }
}

test('all keepers hold before the restart, and a pod starts when the nodes give it one identity', async () => {
  const { seen, step } = cluster({ identityOn: (_, atMs) => (atMs < 3_000 ? 0 : atMs < 6_000 ? 999 : 1000) })
  await step('K3s', 10_000)
  const before = seen.requests.slice(
    0,
    seen.requests.findIndex(({ request }) => request === 'restart'),
  )
  expect(before.filter(({ waitMs }) => waitMs === 0)).toMatchObject([
    { node: 's1', forMs: 15_000 },
    { node: 'a1', forMs: 15_000 },
  ])
  expect(seen.releasedAtMs).toBeGreaterThanOrEqual(6_000)
  expect(seen.releasedAtMs).toBeLessThanOrEqual(7_000)
  expect([...seen.notes.values()]).toEqual([expect.stringMatching(/^a new pod on s1 waited 5.* s for its network/)])
  const journal = [...seen.notes.keys()].map((key) => ({ kind: 'noted', key }))
  expect([longestPodWaitMs(journal), longestPodWaitMs([])]).toEqual([seen.releasedAtMs - 1_000, null])
})

test('a pod waits for one restart, however many follow', async () => {
  const agents = Array.from({ length: 10 }, (_, at) => `a${at}`)
  // One after the other, each is blind for 8 s.
  const identityOn = (node: string, atMs: number) => (node === `a${Math.floor(atMs / 8_000)}` ? 0 : 1000)
  const { seen, step, sent } = cluster({ agents, identityOn })
  await step('K3s', 40_000)
  expect(seen.releasedAtMs).toBeGreaterThanOrEqual(8_000)
  expect(seen.releasedAtMs).toBeLessThanOrEqual(9_000)
  expect(sent('identify').filter(({ node }) => node === 'a5')).toHaveLength(1)
})

test('a node whose pods no policy protects is not asked', async () => {
  const { seen, step, sent } = cluster({
    agents: ['a1', 'a2'],
    guarded: ['a1'],
    identityOn: (node) => (node === 'a2' ? 0 : 1000),
  })
  await step('K3s', 5_000)
  expect(seen.releasedAtMs).toBe(1_000)
  expect(sent('identify').map(({ node }) => node)).toEqual(['s1', 'a1'])
})

test('while no pod waits, a node gets one request in 10 s, however many tasks run, and none after them', async () => {
  const agents = Array.from({ length: 30 }, (_, at) => `a${at}`)
  const { step, sent, clock } = cluster({ agents, podAtMs: Number.POSITIVE_INFINITY })
  await step('K3s', 14_000, agents.slice(0, 10))
  await step('K3s', 14_000, agents.slice(10))
  await clock.sleep(60_000)
  const times = sent('hold').flatMap(({ node, atMs }) => (node === 'a7' ? atMs : []))
  expect(times).toEqual([0, 0, 10_000, 20_000, 30_000, 40_000, 50_000])
  expect(sent('identify')).toEqual([])
})

test('pods are released between two waves too', async () => {
  const { seen, clock, world } = cluster({})
  const next = () => clock.sleep(5_000).then(() => ['a1'])
  const { waves } = holdingNewPods({ operation: { undo: {} }, waves: { next } }, 'K3s')
  expect([await waves.next(world, {}, noting(seen.notes)), seen.releasedAtMs]).toEqual([['a1'], 1_000])
})

test("the hold ends with the restart of Cilium's agents", async () => {
  const { step, sent } = cluster({})
  await step('agents', 3_000)
  expect(sent('hold').slice(-2)).toMatchObject([
    { node: 's1', forMs: 0 },
    { node: 'a1', forMs: 0 },
  ])
})

test('a node that does not answer holds no pod up, and is named', async () => {
  const { seen, step } = cluster({ identityOn: () => new UnreachableError('a1: no route') })
  await step('K3s', 5_000)
  expect(seen.releasedAtMs).toBe(1_000)
  expect([...seen.notes.values()]).toContain('new pods may have started before a1 knew them: a1: no route')
})

test('a node to which migrate reconnects again and again is still waited for, and is not named', async () => {
  const answers = [...Array(3).fill(new ReconnectedError('a1: reconnected')), 0]
  const { seen, step, sent } = cluster({ identityOn: () => answers.shift() ?? 1000 })
  await step('K3s', 5_000)
  expect(sent('identify').filter(({ node, atMs }) => node === 'a1' && atMs <= seen.releasedAtMs)).toHaveLength(5)
  expect([...seen.notes.values()]).toEqual([expect.stringMatching(/^a new pod on s1 waited/)])
})

const inRollback = { more: { isRollback: true } }
const deadAgent = { isBuilt: false, identities: [0] }

test.each([
  ['its own agent is dead', 's1', (request) => (request === 'identify' ? deadAgent : undefined)],
  ['the agent of another node is dead', 'a1', (request) => (request === 'identify' ? deadAgent : undefined)],
  ['another node hangs', 'a1', () => new Promise(() => {})],
  ['another node has a full disk', 'a1', () => Promise.reject(new FailedError('no space left on device'))],
])('in a rollback a pod waits at most about 10 s if %s', async (_what, sick, answer) => {
  const { seen, step } = cluster({
    ...inRollback,
    answerOf: (node, request) => (node === sick ? answer(request) : undefined),
  })
  await step('K3s', 30_000)
  expect(seen.releasedAtMs).toBeLessThanOrEqual(12_000)
  expect(seen.requests.filter(({ request }) => request === 'restart')).toHaveLength(2)
  expect(seen.notes.has(`not held ${sick}`)).toBe(true)
})

test('a pod in a rollback waits for an agent that was well until K3s restarted', async () => {
  const sinceMs = () => one.clock.nowMs() - beganMs
  const isBehind = (request) => request === 'identify' && sinceMs() > 500 && sinceMs() < 25_000
  const one = cluster({ ...inRollback, answerOf: (_node, request) => (isBehind(request) ? deadAgent : undefined) })
  const beganMs = one.clock.nowMs()
  await one.step('K3s', 30_000)
  expect(one.seen.releasedAtMs).toBeGreaterThanOrEqual(25_000)
  expect([...one.seen.notes.keys()].filter((key) => key.startsWith('not held'))).toEqual([])
})

test('a rollback waits only once for a node that hangs, and does not try a full one again', async () => {
  const answers = { a1: () => new Promise(() => {}), a2: () => Promise.reject(new FailedError('no space left')) }
  const { step, sent, clock } = cluster({ ...inRollback, agents: ['a1', 'a2'], answerOf: (node) => answers[node]?.() })
  const beganMs = clock.nowMs()
  await step('K3s', 30_000)
  await step('K3s', 30_000)
  expect(clock.nowMs() - beganMs).toBe(130_000)
  expect(sent('hold').filter(({ node }) => node === 'a2')).toHaveLength(2)
})

test.each([
  ['waits for a node whose K3s restarts', true, 20_000],
  ['passes over a node whose K3s is down', false, 11_000],
])('a pod in a rollback %s', async (_what, isReady, releasedAtMs) => {
  const { seen, step, facts } = cluster({ ...inRollback, identityOn: (_, atMs) => (atMs < 20_000 ? 0 : 1000) })
  facts.kube.nodes = [{ name: 'a1', ready: isReady }]
  await step('K3s', 30_000)
  expect(seen.releasedAtMs).toBeGreaterThanOrEqual(releasedAtMs)
  expect(seen.releasedAtMs).toBeLessThanOrEqual(releasedAtMs + 1_500)
})

test('a node that is down gets nothing, and one that cannot be read keeps no other from holding', async () => {
  const { seen, step, world, facts } = cluster({ agents: ['a1', 'a2'], more: { isRollback: true, down: ['a1'] } })
  const read = []
  world.look = async (_families, nodes) => {
    read.push(...nodes)
    return nodes.includes('a2') ? await new Promise(() => {}) : facts
  }
  await step('agents', 3_000)
  expect(read).not.toContain('a1')
  expect(new Set(seen.requests.flatMap(({ node }) => node ?? []))).toEqual(new Set(['s1']))
  expect(seen.notes.get('not held a2')).toMatch(/no answer in 10 s$/)
})

test('a fault of our own in the background fails the task', async () => {
  await expect(cluster({ identityOn: () => new TypeError('a bug') }).step('K3s', 5_000)).rejects.toThrow('a bug')
})

test('without policies a pod waits only for the agent of its own node', async () => {
  const { seen, step } = cluster({ policies: [], identityOn: () => 0 })
  await step('K3s', 5_000)
  expect(seen.releasedAtMs).toBe(1_000)
})

const running = { phase: 'Running', podIP: '10.42.0.5' }
const ready = { ...running, conditions: [{ type: 'Ready', status: 'True' }] }
const statuses = {
  pending: { phase: 'Pending' },
  starting: running,
  ready,
  ending: ready,
  crashing: {
    ...running,
    containerStatuses: [{ name: 'web', restartCount: 3, state: { waiting: { reason: 'CrashLoopBackOff' } } }],
  },
}

/** A pod of the Deployment web, as the API lists it. */
const web = (version: string, state: keyof typeof statuses, { app = 'web', nodeName = 's1' } = {}) => ({
  metadata: {
    namespace: 'shop',
    name: `web-${version}-x`,
    uid: version,
    labels: { app, 'pod-template-hash': version },
    ownerReferences: [{ kind: 'ReplicaSet', name: `web-${version}` }],
    ...(state === 'ending' && { deletionTimestamp: '2026-01-01T00:00:00Z' }),
  },
  spec: { nodeName },
  status: statuses[state],
})

/** It begins after 1 s. Its new pod is ready 6 s after its release, and the old one is gone 3 s later. */
function rollout(atMs: number, releasedAtMs: number | null) {
  if (releasedAtMs === null) return [web('old', 'ready'), ...(atMs < 1_000 ? [] : [web('new', 'pending')])]
  const ranMs = atMs - releasedAtMs
  if (ranMs < 6_000) return [web('old', 'ready'), web('new', 'starting')]
  return [...(ranMs < 9_000 ? [web('old', ranMs < 7_500 ? 'ready' : 'ending')] : []), web('new', 'ready')]
}

test('a rollout that begins in one restart waits for its end, and is over before the next', async () => {
  const { seen, inWaves } = cluster({ policies: [], podsAt: rollout })
  const [first, second] = await inWaves(2)
  expect(first).toBe(0)
  expect(seen.releasedAtMs).toBeGreaterThanOrEqual(20_000)
  expect(seen.releasedAtMs).toBeLessThanOrEqual(21_000)
  expect(second - seen.releasedAtMs).toBeGreaterThanOrEqual(9_000)
  expect(second - seen.releasedAtMs).toBeLessThanOrEqual(10_000)
})

test('a restart begins as soon as the new pod of a rollout is held', async () => {
  const { seen, inWaves } = cluster({ podsAt: () => [web('old', 'ready'), web('new', 'pending')] })
  const [beganMs] = await inWaves(1)
  expect(beganMs).toBeGreaterThanOrEqual(1_000)
  expect(beganMs).toBeLessThanOrEqual(2_000)
  expect(seen.releasedAtMs).toBeNull()
})

test.each([
  ['is one more of the same version', [web('old', 'ready'), web('old', 'pending')]],
  ['follows a pod that is gone', [web('new', 'pending')]],
  ['follows a pod that ends', [web('old', 'ending'), web('new', 'pending')]],
  ['repairs a pod that crashes', [web('old', 'crashing'), web('new', 'pending')]],
  ['has no Service', [web('old', 'ready', { app: 'worker' }), web('new', 'pending', { app: 'worker' })]],
  ['is not on the node of the rollout', [web('old', 'ready'), web('new', 'pending', { nodeName: 'a1' })]],
])('a pod does not wait for the restart if it %s', async (_, pods) => {
  const { seen, inWaves } = cluster({ podsAt: (atMs) => (atMs < 1_000 ? [] : pods) })
  await inWaves(1)
  expect(seen.releasedAtMs).toBe(1_000)
})

test('a rollout that is stuck delays one wave, and is named', async () => {
  const podsAt = () => [web('old', 'ready'), web('new', 'crashing')]
  const { seen, inWaves } = cluster({ podsAt, podAtMs: Number.POSITIVE_INFINITY })
  const [first, second] = await inWaves(2)
  expect([Math.floor(first / 1_000), second - first]).toEqual([30, 20_000])
  expect([...seen.notes.values()]).toEqual([expect.stringMatching(/^the rollout of shop\/web did not pause in 30 s/)])
})

test('a rollback waits only 10 s for it', async () => {
  const podsAt = () => [web('old', 'ready'), web('new', 'crashing')]
  const [first] = await cluster({ ...inRollback, podsAt, podAtMs: Number.POSITIVE_INFINITY }).inWaves(1)
  expect(Math.floor(first / 1_000)).toBe(10)
})

test('while the API is down, a restart does not wait, but a new pod does', async () => {
  const podsAt = (atMs: number) => {
    if (atMs < 5_000) throw new KubeUnreachableError('refused')
    return []
  }
  const { seen, inWaves } = cluster({ podsAt })
  expect([await inWaves(1), seen.releasedAtMs]).toEqual([[0], 5_000])
  expect([...seen.notes.values()]).toContainEqual(expect.stringMatching(/^the API did not list the pods/))
})

test('a read that fails does not end the wait for a rollout', async () => {
  const podsAt = (atMs: number) => {
    if (atMs > 2_000 && atMs < 5_000) throw new KubeUnreachableError('refused')
    return rollout(atMs, 0)
  }
  const { seen, inWaves } = cluster({ podsAt, podAtMs: Number.POSITIVE_INFINITY })
  const [beganMs] = await inWaves(1)
  expect([Math.floor(beganMs / 1_000), seen.notes.size]).toEqual([9, 0])
})

test('new pods on a hundred nodes share a read of their namespace, but not one that began before them', async () => {
  const clock = new ToyClock()
  const nodes = Array.from({ length: 100 }, (_, at) => `a${at}`)
  const pods = [web('old', 'ready')]
  const list = vi.fn(async () => {
    const found = [...pods]
    await clock.sleep(1_000)
    return found
  })
  const rollouts = new RolloutPause({ clock, kube: { list } })
  const answers = []
  for (const nodeName of nodes) {
    pods.push(web('new', 'pending', { nodeName }))
    answers.push(rollouts.isSuccessorAt(nodeName, 'shop', kubeOf([], []).services, null))
    await clock.sleep(5)
  }
  expect(await Promise.all(answers)).toEqual(nodes.map(() => true))
  expect(list).toHaveBeenCalledTimes(2)
})

test("the new pod of a rollout waits for each of Cilium's agents, also without policies", async () => {
  const { seen, step } = cluster({ policies: [], podsAt: rollout, identityOn: (_, atMs) => (atMs < 8_000 ? 0 : 1000) })
  await step('agents', 10_000)
  expect(seen.releasedAtMs).toBe(8_000)
})

test('a Service keeps its only pod through the restart of its node, while its rollout is paused', async () => {
  const { inWaves, facts, world, clock } = cluster({ podsAt: () => [web('old', 'ready'), web('new', 'pending')] })
  Object.assign(facts.kube, { pods: await readPods(world.kube), nodes: [] })
  const marks: unknown[] = []
  world.kube.patch = async (_kind, _name, _namespace, { spec }) => marks.push(spec.publishNotReadyAddresses)
  await inWaves(1, async (_world, node, _change, task) => {
    await keepServices(world, node, task)
    await releaseServices(world, node, task, () => clock.sleep(20_000))
  })
  expect(marks).toEqual([true])
})

const to = (peer: object) => policy({ egress: [{ to: [peer] }] })
const inNamespace = (name: string) => ({ namespaceSelector: { matchLabels: { name } } })

test.each([
  ['admits pods of its namespace', fromNeighbours, 'shop', true],
  ['admits pods of another namespace', fromNeighbours, 'other', false],
  ['may admit a namespace that is new', to(inNamespace('shop')), 'new', true],
  ['lets out to its namespace', to(inNamespace('other')), 'other', true],
  ['lets out to another namespace', to(inNamespace('shop')), 'other', false],
  ['admits nobody', policy({}), 'shop', false],
  ['admits all', policy({ ingress: [{}] }), 'shop', false],
  ['selects no pod of the node', { ...fromNeighbours, namespace: 'other' }, 'other', false],
  ['would take it for the internet', to({ ipBlock: { cidr: '0.0.0.0/0' } }), 'other', true],
  ['leaves its range out', to({ ipBlock: { cidr: '0.0.0.0/0', except: ['10.0.0.0/8'] } }), 'other', false],
])('a policy that %s: must the node know the pod?', (_, one, namespace, must) => {
  expect(nodesThatMustKnow(kubeOf([one], ['a1']))({ ...pod, namespace }).has('a1')).toBe(must)
})

test("a node with a pod under a policy of Cilium's own must know every pod", () => {
  const rule = (namespace: string) => ({
    namespace,
    directions: ['Egress'],
    pods: { matchLabels: {}, matchExpressions: [] },
  })
  const must = (rules) => [...nodesThatMustKnow(kubeOf([], ['a1'], { policies: ['shop'], rules }))(pod)]
  expect([must([rule('shop')]), must([rule('other')]), must(undefined)]).toEqual([['a1'], [], ['a1']])
})

test.each([
  ['containerd://2.1.5-k3s1', 'fine', /waits until Cilium knows it on every node whose policies affect it/],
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
