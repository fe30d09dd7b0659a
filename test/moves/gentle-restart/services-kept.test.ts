import { expect, test } from 'vitest'
import { KubeError } from '../../../src/access/kube/errors.ts'
import { FailedError } from '../../../src/base/errors.ts'
import {
  keepServices,
  releaseServices,
  servicesKept,
  servicesReleased,
} from '../../../src/moves/gentle-restart/services-kept.ts'
import { noting } from '../../support/fake-guards.ts'
import { NodesApi } from '../../support/nodes-api.ts'

const labels = { app: 'web' }
const pod = (more = {}) => ({
  namespace: 'shop',
  name: 'web-1',
  uid: 'first',
  node: 's1',
  phase: 'Running',
  labels,
  ready: true,
  probed: true,
  ...more,
})

const listing = (metadata: object) => ({
  metadata: { namespace: 'shop', name: 'web', ...metadata },
  spec: {},
  status: {},
})

function shop(pods: object[], service = {}) {
  const api = new NodesApi()
  Object.assign(api.facts.kube, { pods, services: [{ namespace: 'shop', name: 'web', selector: labels, ...service }] })
  api.node('s1').kubeletVersion = 'v1.34.4+k3s1'
  const sent: unknown[] = []
  const listed = [listing({ uid: 'first', labels })]
  Object.assign(api.world.kube, {
    list: async () => listed,
    async patch(_kind, name, _namespace, { spec }) {
      api.facts.kube.services[0].publishesUnready = spec.publishNotReadyAddresses ? 'ours' : undefined
      sent.push([name, spec.publishNotReadyAddresses])
    },
  })
  const notes = new Map<string, string>()
  return { api, sent, listed, notes, task: noting(notes) }
}

test.each([
  ['all its pods are on one node', [pod(), pod()], {}, true],
  ['another node serves it meanwhile', [pod(), pod({ node: 's2' })], {}, false],
  ['a pod is truly not ready', [pod(), pod({ ready: false })], {}, false],
  ['a pod is pending', [pod(), pod({ phase: 'Pending', node: null, ready: false })], {}, false],
  ['a pod ends', [pod(), pod({ terminating: true })], {}, false],
  ['its pods have no probe, but their node may be late', [pod({ probed: undefined })], {}, true],
  ['it has no pod', [], {}, false],
  ['its owner publishes them anyway', [pod()], { publishesUnready: 'theirs' }, false],
])('a Service is kept or not: %s', async (_when, pods, service, isKept) => {
  const { api, sent, task } = shop(pods, service)
  await keepServices(api.world, 's1', task)
  expect(sent).toEqual(isKept ? [['web', true]] : [])
})

test('a kubelet from 1.35 on needs none kept', async () => {
  const { api, sent, task } = shop([pod()])
  api.node('s1').kubeletVersion = 'v1.35.0+k3s1'
  await keepServices(api.world, 's1', task)
  expect(sent).toEqual([])
})

test('it is released only after a new heartbeat, when its pod is ready', async () => {
  const web = pod()
  const { api, sent, task } = shop([web])
  await keepServices(api.world, 's1', task)
  const looks = [
    () => {},
    () => {},
    () => {
      api.node('s1').heartbeatMs = 1
      web.ready = false
    },
    () => {
      expect(sent).toHaveLength(1)
      web.ready = true
    },
  ]
  api.onLook = () => looks.shift()?.()
  await releaseServices(api.world, 's1', task, async () => {})
  expect([looks, sent.at(-1)]).toEqual([[], ['web', null]])
})

test.each([
  ['comes', { uid: 'second', labels }, true],
  ['goes', { uid: 'first', labels, deletionTimestamp: '2026-01-01T00:00:00Z' }, true],
  ['of another application comes', { uid: 'second', labels: { app: 'db' } }, false],
])('it is released during the restart, or not: a pod %s', async (_what, metadata, isReleased) => {
  const { api, sent, listed, task } = shop([pod()])
  await keepServices(api.world, 's1', task)
  await releaseServices(api.world, 's1', task, async () => {
    listed.push(listing(metadata))
    await api.world.clock.sleep(1_000)
    expect(sent.at(-1)).toEqual(['web', isReleased ? null : true])
  })
  expect(sent.at(-1)).toEqual(['web', null])
})

test.each([
  ['stays while that node is in the wave', ['s1', 's2'], []],
  ['goes if it is not', ['s2'], [['web', null]]],
])("the mark of another node's Service %s", async (_what, targets, expected) => {
  // That node's new kubelet has just reported its pod as not ready.
  const { api, sent, task } = shop([pod({ ready: false })], { publishesUnready: 'ours' })
  const inWave = { ...task, wave: { targets, isLast: false } }
  await keepServices(api.world, 's2', inWave)
  await releaseServices(api.world, 's2', inWave, async () => {})
  expect(sent).toEqual(expected)
})

test('what an interrupted restart has left is removed, and what an owner has set stays', async () => {
  for (const [publishesUnready, expected] of [
    ['ours', [['web', null]]],
    ['theirs', []],
  ]) {
    const { api, sent, task } = shop([pod({ ready: false })], { publishesUnready })
    await servicesReleased.apply(api.world, 'cluster', {}, task)
    expect(sent).toEqual(expected)
  }
})

test('the journal names a Service before it is marked', async () => {
  const { api, notes, task } = shop([pod()])
  const known = []
  api.world.kube.patch = async () => known.push(...notes.keys())
  await keepServices(api.world, 's1', task)
  expect(known).toEqual(['Services kept on s1: shop/web'])
})

test('a Service that comes after the plan is released by a rollback too', () => {
  expect(servicesKept.diff(shop([]).api.facts, 'cluster')).toEqual({ services: [] })
})

const troubles = [
  ['is denied', () => Promise.reject(new KubeError(403, 'denied')), 'denied'],
  ['meets a webhook that is down', () => Promise.reject(new KubeError(500, 'no webhook')), 'no webhook'],
  ['hangs', () => new Promise(() => {}), 'no answer in 10 s'],
] as const

test.each(troubles)('K3s restarts though the mark %s', async (_what, patch, why) => {
  const { api, notes, task } = shop([pod()])
  api.world.kube.patch = patch
  await keepServices(api.world, 's1', task)
  await releaseServices(api.world, 's1', task, async () => {})
  expect([...notes.values()].slice(1)).toEqual([
    `could not set publishNotReadyAddresses on shop/web, so clients may be refused for some seconds when s1 restarts (${why})`,
  ])
})

test.each(troubles)('when its removal %s, the command is given, and at last left to do', async (_what, patch, why) => {
  const { api, notes, task } = shop([pod()])
  await keepServices(api.world, 's1', task)
  api.world.kube.patch = patch
  await releaseServices(api.world, 's1', task, async () => {})
  await servicesKept.undo.run(api.world, 'cluster', {}, { ...task, isRollback: true })
  const message = `publishNotReadyAddresses stays on shop/web, so clients also reach pods that are not ready (${why}). Remove that setting: kubectl -n shop patch service web --type merge -p '{"metadata":{"annotations":{"cni-migrate.io/publishes-unready":null}},"spec":{"publishNotReadyAddresses":null}}'`
  expect([...notes].slice(1)).toEqual([
    ['Services not released: shop/web', message],
    ['to do Services not released: shop/web', message],
  ])
})

test('a restart that fails leaves no mark', async () => {
  const { api, sent, task } = shop([pod()])
  await keepServices(api.world, 's1', task)
  const fail = () => Promise.reject(new FailedError('K3s does not start'))
  await expect(releaseServices(api.world, 's1', task, fail)).rejects.toThrow('K3s does not start')
  expect(sent.at(-1)).toEqual(['web', null])
})

test('a rollback does not wait long for an API that hangs', async () => {
  const { api, notes, task } = shop([pod()])
  const { world } = api
  const [beganMs, inRollback] = [world.clock.nowMs(), { ...task, isRollback: true }]
  world.look = () => new Promise(() => {})
  await keepServices(world, 's1', inRollback)
  await releaseServices(world, 's1', inRollback, async () => {})
  expect(world.clock.nowMs() - beganMs).toBe(10_000)
  await servicesKept.undo.run(world, 'cluster', {}, inRollback)
  expect(world.clock.nowMs() - beganMs).toBe(20_000)
  expect([...notes.keys()]).toEqual(['Services not kept', 'to do Services not read'])
})
