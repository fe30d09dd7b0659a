import { expect, test } from 'vitest'
import { noPolicyOpensWithRules } from '../../src/cluster/policies/enforced-today.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { plan } from '../../src/engine/planner.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'
import { policy } from './spoiled.ts'

const meta = { id: 'p', createdAt: '2026-11-21T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }
const planned = (facts: Facts) => plan(runbookOf('kube-router-purge', someInventory), {}, facts, meta)

/** Switched off on every server, restarted, and its rules left as they were. */
function frozen(): Facts {
  const facts = someFacts()
  for (const { k3s } of Object.values(facts.nodes))
    k3s.flags['disable-network-policy'] = { value: 'true', from: 'config.yaml' }
  for (const node of facts.kube.nodes)
    node.annotations['k3s.io/node-args'] = JSON.stringify(['server', '--disable-network-policy', 'true'])
  return facts
}

test('frozen rules: nothing but those is changed, on every node, and all that undoing needs is saved before', () => {
  const { steps, findings } = planned(frozen())
  expect(findings.filter(isBlocking)).toEqual([])
  const changes = steps.filter(({ kind }) => kind === 'change')
  expect(changes.map(({ stepId }) => stepId)).toEqual([
    'backup',
    'etcd-snapshot',
    'traffic-way-back',
    'measure',
    'frozen-rules',
    'measured',
  ])
  const purge = changes.find(({ stepId }) => stepId === 'frozen-rules')
  expect(purge?.tasks.map(({ target }) => target)).toEqual(['s1', 's2', 's3', 'a1'])
  expect(purge?.undo).toEqual({ how: "restore the rules and ipsets from the run's backup" })
  expect(purge?.guard?.does).toMatch(/restores the iptables tables/)
  expect(JSON.stringify(purge?.tasks)).not.toContain('FLANNEL')
})

test('a policy that the frozen rules still enforce blocks the purge, and one without pods does not', () => {
  const toAccept = (podSelector: object) => {
    const facts = frozen()
    policy({ podSelector, policyTypes: ['Ingress'] })(facts)
    facts.kube.pods.push({ ...facts.kube.pods[0], namespace: 'shop', name: 'web', node: 'a1', hostNetwork: false })
    return planned(facts)
      .findings.filter(isBlocking)
      .flatMap(({ accept }) => accept)
  }
  expect(toAccept({})).toEqual(['policy-opens:shop/p'])
  expect(toAccept({ matchLabels: { app: 'absent' } })).toEqual([])
})

test('a Cilium beside flannel protects only the pods that have its endpoint', () => {
  const facts = frozen()
  policy({ podSelector: {}, policyTypes: ['Ingress'] })(facts)
  facts.kube.pods.push({ ...facts.kube.pods[0], namespace: 'shop', name: 'web', node: 'a1', hostNetwork: false })
  facts.kube.cilium.config = {}
  expect(noPolicyOpensWithRules(facts)).toMatchObject([{ accept: ['policy-opens:shop/p'] }])
  facts.kube.cilium.endpoints = facts.kube.pods.map(({ namespace, name }) => ({ namespace, name }))
  expect(noPolicyOpensWithRules(facts)).toEqual([])
})

test('while K3s runs the controller its rules are in use: refused, with what to do instead', () => {
  const inTheWay = planned(someFacts()).findings.filter(isBlocking)
  expect(inTheWay.map(({ target }) => target)).toEqual(['s1'])
  for (const { detail, fix } of inTheWay) {
    expect(detail).toMatch(/K3s runs its policy controller/)
    expect(fix).toMatch(/migrate plan/)
  }
})

test('a flag that is set and not in force yet: refused', () => {
  const facts = frozen()
  for (const node of facts.kube.nodes) node.annotations['k3s.io/node-args'] = JSON.stringify(['server'])
  expect(planned(facts).findings.filter(isBlocking)[0]?.detail).toMatch(/disable-network-policy is true in config.yaml/)
})

test('a separate kube-router uses the rules too', () => {
  const facts = frozen()
  const [pod] = facts.kube.pods
  if (pod === undefined) throw new Error('fixture')
  facts.kube.pods.push({ ...pod, namespace: 'kube-system', name: 'kube-router-x7k2p' })
  expect(planned(facts).findings.filter(isBlocking)[0]?.detail).toBe(
    'the pod kube-system/kube-router-x7k2p is a separate kube-router, which uses these rules',
  )
})

test('where nothing is left there is nothing to do', () => {
  const facts = frozen()
  for (const { netfilter } of Object.values(facts.nodes)) {
    netfilter.ipsets = ''
    netfilter.rulesets['ip-nft'] = '*filter\n:FORWARD ACCEPT [0:0]\nCOMMIT\n'
  }
  expect(planned(facts).steps).toEqual([])
})
