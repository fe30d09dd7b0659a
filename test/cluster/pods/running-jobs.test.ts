import { expect, test } from 'vitest'
import { KubeError } from '../../../src/access/kube/errors.ts'
import { cronJobsPaused } from '../../../src/cluster/pods/cronjobs-paused.ts'
import { jobPods, jobsRepeated } from '../../../src/cluster/pods/running-jobs.ts'
import { CLUSTER } from '../../../src/engine/model.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'
import { someFacts } from '../../support/some-facts.ts'

const askedMs = 3_600_000

function kubeWith(...changes: object[]) {
  const { kube } = someFacts()
  const job = { namespace: 'shop', name: 'dump-29000001-x7k2q', owner: 'Job/dump-29000001', node: 'a1' }
  const running = { ...kube.pods[0], ...job, phase: 'Running', waiting: null, startedMs: 0 }
  return { ...kube, askedMs, pods: changes.map((change) => ({ ...running, ...change })) }
}

test.each([
  ['runs', {}, true],
  ['was just scheduled', { phase: 'Pending', startedMs: null }, true],
  ['is starting', { phase: 'Pending', waiting: 'ContainerCreating', startedMs: askedMs - 5_000 }, true],
  ['runs an init container', { phase: 'Pending', waiting: 'PodInitializing: 1 of 2 init containers are done' }, true],
  ['has lacked its image for an hour', { phase: 'Pending', waiting: 'ImagePullBackOff' }, false],
  ['has ended', { phase: 'Succeeded' }, false],
  ['was deleted', { terminating: true }, false],
  ['is on another node', { node: 's1' }, false],
  ['belongs to a Deployment', { owner: 'ReplicaSet/web-5d9c' }, false],
  ["installs one of K3s' charts", { namespace: 'kube-system', owner: 'Job/helm-install-traefik' }, false],
])('a pod that %s', (_what, change, isWaitedFor) => {
  expect(jobPods(kubeWith(change), ['a1'])).toHaveLength(isWaitedFor ? 1 : 0)
})

test('the pods of a node that is not ready are not waited for, because the API would never see them end', () => {
  const kube = kubeWith({})
  for (const node of kube.nodes) node.ready = false
  expect(jobPods(kube)).toEqual([])
})

test('one name accepts all Jobs of a CronJob', () => {
  const { pods } = kubeWith({}, { name: 'dump-29000002-b4n8z', owner: 'Job/dump-29000002' })
  expect(jobsRepeated(pods)).toMatchObject([{ level: 'blocks', accept: ['job-repeated:shop/dump'] }])
})

test('a CronJob that the API does not let the commit suspend is named, and stops nothing', async () => {
  const facts = someFacts()
  facts.kube.cronJobs = [{ namespace: 'shop', name: 'dump', schedule: '@daily', suspended: false, ours: false }]
  const patch = () => Promise.reject(new KubeError(403, 'denied by a webhook'))
  const notes = new Map<string, string>()
  const change = cronJobsPaused.diff(facts, CLUSTER, undefined)
  await cronJobsPaused.apply({ kube: { patch }, clock: new ToyClock() }, CLUSTER, change, noting(notes))
  expect([...notes.values()]).toEqual([expect.stringMatching(/go on starting Jobs: shop\/dump .*denied/)])
})
