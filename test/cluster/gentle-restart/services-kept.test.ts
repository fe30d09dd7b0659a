import { expect, test } from 'vitest'
import { keepServices, releaseServices, servicesReleased } from '../../../src/cluster/gentle-restart/services-kept.ts'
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
  return { api, sent, listed, task: noting(new Map()) }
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
