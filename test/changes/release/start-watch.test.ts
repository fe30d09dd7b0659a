import { expect, test } from 'vitest'
import { pod, podFacts } from '../../../src/access/kube/objects.ts'
import { FailedError } from '../../../src/base/errors.ts'
import { valuesInForce } from '../../../src/changes/release/values-set.ts'
import { waitForAgents } from '../../../src/changes/release/wait-for-agents.ts'
import { CLUSTER } from '../../../src/engine/model.ts'
import type { World } from '../../../src/model/steps/world.ts'
import { operatorRestarted } from '../../../src/moves/stages/agents.ts'
import { ToyClock } from '../../engine/toy/clock.ts'
import { noting } from '../../support/fake-guards.ts'
import { someFacts } from '../../support/some-facts.ts'

const readyAtS = 200
const terminated = { exitCode: 1, reason: 'Error', message: 'level=fatal msg="no such CRD\u001b[2J"' }

/** It crashes every 10 s, or is only slow. Either way it is ready in the end. */
const podAt = (name: string, seconds: number, crashes: boolean) => ({
  metadata: {
    name,
    namespace: 'kube-system',
    uid: name,
    ...(name.startsWith('helm')
      ? { ownerReferences: [{ kind: 'Job', name: 'helm-install-cilium' }] }
      : { labels: name.includes('operator') ? { 'io.cilium/app': 'operator' } : { 'k8s-app': 'cilium' } }),
  },
  spec: { nodeName: 's1', containers: [] },
  status: {
    conditions: [{ type: 'Ready', status: seconds >= readyAtS ? 'True' : 'False' }],
    containerStatuses: crashes ? [{ name: 'main', restartCount: Math.floor(seconds / 10), state: { terminated } }] : [],
  },
})

function cluster(crashing: Record<string, boolean>, { isApiDown = (_seconds: number) => false, values = '' } = {}) {
  const clock = new ToyClock()
  const beganMs = clock.nowMs()
  const seconds = () => (clock.nowMs() - beganMs) / 1000
  const pods = () => Object.entries(crashing).map(([name, crashes]) => podAt(name, seconds(), crashes))
  let hasOld = true
  const kube = {
    get: async () => null,
    raw: async () => ({ status: 403, body: 'forbidden' }),
    delete: async () => {
      hasOld = false
    },
    async list() {
      if (isApiDown(seconds())) throw new FailedError('the API does not answer')
      return hasOld ? [podAt('cilium-operator-old', readyAtS, false)] : pods()
    },
  }
  async function look() {
    hasOld = false
    const facts = someFacts()
    const all = pods().map((one) => podFacts(pod.parse(one)))
    const agents = all.filter(({ labels }) => labels['k8s-app']).map((one) => ({ ...one, annotations: {} }))
    return { ...facts, kube: { ...facts.kube, pods: all, cilium: { agents, chart: { values } } } }
  }
  const nodes = { get: () => ({ run: () => Promise.reject(new FailedError('no SSH')) }) }
  const world = { clock, kube, look, nodes } as unknown as World
  const task = (more = {}) => ({ ...noting(new Map()), ...more })
  const problem = () => (seconds() >= readyAtS ? null : 'not yet')
  return {
    seconds,
    valuesInForce: () => valuesInForce(world, 'debug: {}', task()),
    restartOperator: (more?: object) => operatorRestarted.apply(world, CLUSTER, {}, task(more)),
    waitForAgents: (needsOperator = false) => waitForAgents(world, task(), 'it', [], problem, [], { needsOperator }),
  }
}

test('the wait for the operator ends within a minute if all its pods crash', async () => {
  const { restartOperator, seconds } = cluster({ 'cilium-operator-a': true, 'cilium-operator-b': true })
  await expect(restartOperator()).rejects.toThrow(/^cilium-operator-a on s1 can't start.*no such CRD\\x1b/)
  expect(seconds()).toBeLessThan(60)
})

test('it goes on while one of them may still start', async () => {
  await cluster({ 'cilium-operator-a': true, 'cilium-operator-b': false }).restartOperator()
})

test('it goes on in a rollback', async () => {
  await cluster({ 'cilium-operator-a': true }).restartOperator({ isRollback: true })
})

test('it goes on while the API comes and goes', async () => {
  const isApiDown = (seconds: number) => seconds % 25 > 20
  await cluster({ 'cilium-operator-a': true }, { isApiDown }).restartOperator()
})

test('the operator ends a wait for agents only if that needs it', async () => {
  const pods = { 'cilium-a': false, 'cilium-operator-a': true }
  await cluster(pods).waitForAgents()
  await expect(cluster(pods).waitForAgents(true)).rejects.toThrow('cilium-operator-a')
})

test('pods that helm has yet to replace end no wait', async () => {
  const pods = { 'cilium-a': true, 'cilium-operator-a': true }
  await expect(cluster(pods).waitForAgents()).rejects.toThrow(/^cilium-a on s1.*no such CRD/)
  await cluster(pods, { values: 'podAnnotations: { cni-migrate.io/stage: next }' }).waitForAgents(true)
})

test.each(['waitForAgents', 'valuesInForce'])(
  '%s ends within a minute if helm keeps failing, and quotes no log',
  async (wait) => {
    const { [wait]: waiting, seconds } = cluster({ 'helm-install-cilium-a': true })
    await expect(waiting()).rejects.toThrow(/^K3s' helm Job fails: helm-install-cilium-a on s1.*exit code 1\)$/)
    expect(seconds()).toBeLessThan(60)
  },
)
