import { expect, it } from 'vitest'
import { datastoreProblem } from '../../../src/cluster/datastore/health.ts'
import { clusterProblem, controlPlaneProblem, nodesProblem } from '../../../src/cluster/k3s/cluster-health.ts'
import { effectiveFlags } from '../../../src/cluster/k3s/effective-flags.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { eachIsTold, on } from '../../runbooks/spoiled.ts'
import { someFacts } from '../../support/some-facts.ts'

const nowMs = Date.parse('2026-11-21T10:00:00Z')

it('finds no problem in a healthy cluster', () => {
  expect(clusterProblem(someFacts())).toBeNull()
})

it.each([
  [{ hasLeader: false }, 's2 has lost contact'],
  [{ hasLeader: null }, 's2 does not answer'],
  [{ isLearner: true }, 'learner'],
  [{ activePeers: 1 }, '1 of 2 peers'],
])('an etcd member with %j is a problem', (part, words) => {
  const facts = someFacts()
  Object.assign(facts.nodes.s2?.etcd ?? {}, part)
  expect(datastoreProblem(facts)).toContain(words)
})

it('an old heartbeat counts more than Ready', () => {
  const facts = someFacts()
  const node = facts.kube.nodes[3]
  if (node) node.heartbeatMs = nowMs - 45_000
  expect(nodesProblem(facts, false)).toBe('a1 sent its last heartbeat 45 s ago')
  if (node) node.heartbeatMs = null
  expect(nodesProblem(facts, false)).toBe('a1 has never sent a heartbeat')
})

it('a fresh heartbeat does not prove that K3s runs', () => {
  const facts = someFacts()
  if (facts.nodes.a1) facts.nodes.a1.unit.activeState = 'activating'
  expect(clusterProblem(facts)).toContain('on a1 is activating')
})

it('nodes must be Ready only when they have a CNI configuration', () => {
  const facts = someFacts()
  const node = facts.kube.nodes[0]
  if (node) Object.assign(node, { ready: false, readyMessage: 'cni plugin not initialized' })
  expect(nodesProblem(facts, false)).toBeNull()
  expect(nodesProblem(facts, true)).toContain('cni plugin not initialized')
})

it('the leases of the control plane must be renewed', () => {
  const facts = someFacts()
  const lease = facts.kube.leases[1]
  if (lease) lease.renewMs = nowMs - 60_000
  expect(controlPlaneProblem(facts)).toContain('kube-scheduler')
})

it.each([
  ['kube-controller-manager-arg: [leader-elect=false]\nkube-scheduler-arg: [leader-elect=false]', null],
  ['kube-controller-arg: --leader-elect=0\nkube-scheduler-arg: [v=2, leader-elect-resource-name=mine]', null],
  ['kube-controller-manager-arg: [leader-elect=false]', 'kube-scheduler'],
  ['kube-controller-manager-arg: [leader-elect=false, leader-elect]', 'kube-controller-manager'],
  ['kube-controller-manager-arg: [leader-elect-resource-namespace=kube-system]', 'kube-controller-manager'],
])('with %j, the lease that is missed is %s', (text, missed) => {
  const facts = someFacts()
  facts.kube.leases = []
  const { flags } = effectiveFlags({ role: 'server', args: [], env: [], files: [{ path: 'config.yaml', text }] })
  for (const name of ['s1', 's2']) facts.nodes[name].k3s.flags = flags
  expect(controlPlaneProblem(facts), 's3 still elects').toContain('kube-controller-manager')
  facts.nodes.s3.k3s.flags = flags
  expect(controlPlaneProblem(facts)).toBe(missed && `no server renews the lease ${missed} yet`)
})

it('a wrong clock of this machine makes no lease and no heartbeat old', () => {
  const facts = someFacts()
  for (const { host } of Object.values(facts.nodes)) host.clockOffsetMs = -60_000
  facts.kube.askedMs = nowMs + 60_000
  expect(clusterProblem(facts)).toBeNull()
  facts.kube.askedMs = nowMs + 120_000
  expect(clusterProblem(facts)).toMatch(/no server renews the lease/)
})

it.each([
  ['this release', (facts: Facts) => Object.assign(facts.kube, { askedMs: nowMs })],
  ['an earlier one', ({ nodes }: Facts) => (nodes.a1.host.epochMs += 80_000)],
])('a node that took 80 s to read makes no heartbeat old, in facts of %s', (_release, date) => {
  const facts = { ...someFacts(), readAt: new Date(nowMs + 80_000).toISOString() }
  date(facts)
  expect(clusterProblem(facts)).toBeNull()
  facts.kube.nodes[3].heartbeatMs = nowMs - 45_000
  expect(clusterProblem(facts)).toBe('a1 sent its last heartbeat 45 s ago')
})

eachIsTold([
  ['a learner', on('s1', (node) => Object.assign(node.etcd ?? {}, { isLearner: true })), 'blocks', /learner/],
])
