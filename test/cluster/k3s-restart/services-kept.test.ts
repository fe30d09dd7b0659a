import { expect, test } from 'vitest'
import { servicesKept, servicesReleased } from '../../../src/cluster/k3s-restart/services-kept.ts'
import { noting } from '../../support/fake-guards.ts'
import { NodesApi } from '../../support/nodes-api.ts'

const labels = { app: 'web' }
const pod = (more = {}) => ({
  namespace: 'shop',
  name: 'web-1',
  node: 's1',
  phase: 'Running',
  labels,
  ready: true,
  probed: true,
  ...more,
})

function shop(pods: object[], service = {}) {
  const api = new NodesApi()
  Object.assign(api.facts.kube, { pods, services: [{ namespace: 'shop', name: 'web', selector: labels, ...service }] })
  const sent: unknown[] = []
  Object.assign(api.world.kube, {
    patch: async (_kind, name, _namespace, { spec }) => sent.push([name, spec.publishNotReadyAddresses]),
  })
  return { api, sent, task: noting(new Map()) }
}

test.each([
  ['all its pods are on one node', [pod(), pod()], {}, true],
  ['another node serves it meanwhile', [pod(), pod({ node: 's2' })], {}, false],
  ['a pod is truly not ready', [pod(), pod({ ready: false })], {}, false],
  ['its pods have no probe, but their node may be late', [pod({ probed: undefined })], {}, true],
  ['it has no pod', [], {}, false],
  ['its owner publishes them anyway', [pod()], { publishesUnready: 'theirs' }, false],
])('a Service is kept or not: %s', async (_when, pods, service, isKept) => {
  const { api, sent, task } = shop(pods, service)
  await servicesKept.apply(api.world, 'cluster', servicesKept.diff(api.facts, 'cluster', undefined), task)
  expect(sent).toEqual(isKept ? [['web', true]] : [])
})

test('it is released only after a new heartbeat, when its pod is ready', async () => {
  const web = pod()
  const { api, sent, task } = shop([web], { publishesUnready: 'ours' })
  const looks = [
    () => {},
    () => {},
    () => {
      api.node('s1').heartbeatMs = 1
      web.ready = false
    },
    () => {
      expect(sent).toEqual([])
      web.ready = true
    },
  ]
  api.onLook = () => looks.shift()?.()
  await servicesReleased.apply(api.world, 'cluster', {}, task)
  expect([looks, sent]).toEqual([[], [['web', null]]])
})

test('a pod that stays broken does not hold the run, and what an owner has set stays', async () => {
  for (const [publishesUnready, expected] of [
    ['ours', [['web', null]]],
    ['theirs', []],
  ]) {
    const { api, sent, task } = shop([pod({ ready: false })], { publishesUnready })
    await servicesReleased.apply(api.world, 'cluster', {}, task)
    expect(sent).toEqual(expected)
  }
})
