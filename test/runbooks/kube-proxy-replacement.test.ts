import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { isBlocking } from '../../src/engine/model.ts'
import { plan } from '../../src/engine/planner.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { noKubeProxy, wanting } from '../support/hosts.ts'
import { routedFacts, someValues } from '../support/routed-facts.ts'
import { someInventory } from '../support/some-facts.ts'

const meta = { id: 'p', createdAt: '2026-12-22T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }
const planned = (facts: Facts) => plan(runbookOf('kube-proxy-replacement', someInventory), {}, facts, meta)

const proxyRules = `*nat
:PREROUTING ACCEPT [0:0]
:KUBE-KUBELET-CANARY - [0:0]
:KUBE-SERVICES - [0:0]
-A PREROUTING -m comment --comment "kubernetes service portals" -j KUBE-SERVICES
COMMIT
`

/** A cluster that has moved to Cilium, with kube-proxy. */
function moved(over: object = {}): Facts {
  const facts = routedFacts('tunnel')
  const values = someValues('tunnel', { k8sServiceHost: '127.0.0.1', k8sServicePort: 6444, ...over })
  facts.kube.cilium.chart = { by: 'helm-chart-object', version: '1.17.6', values }
  for (const { k3s, unit, netfilter } of Object.values(facts.nodes)) {
    netfilter.rulesets['ip-nft'] = proxyRules
    k3s.cni = { confDir: '/etc/cni/net.d', binDir: '/opt/cni/bin' }
    if (unit.role !== 'server') continue
    k3s.flags['flannel-backend'] = { value: 'none', from: '/etc/rancher/k3s/config.yaml' }
    k3s.flags['disable-network-policy'] = { value: 'true', from: '/etc/rancher/k3s/config.yaml' }
  }
  for (const node of facts.kube.nodes)
    node.annotations['k3s.io/node-args'] = JSON.stringify([
      'server',
      '--flannel-backend',
      'none',
      '--disable-network-policy',
      'true',
    ])
  return facts
}

const blockers = (facts: Facts) =>
  planned(facts)
    .findings.filter(isBlocking)
    .map(({ detail }) => detail)

test('it has the steps of the stage services, in their order', () => {
  const { inventory, facts } = wanting(noKubeProxy, moved())
  const stepsOf = (name: string, phases: RegExp) =>
    plan(runbookOf(name, inventory), {}, facts, meta)
      .steps.filter(({ phaseId }) => phases.test(phaseId))
      .map(({ title, targets, undo, outage }) => ({ title, targets, undo, outage }))
  const ofStage = stepsOf('your-cilium', /^services$/)
  expect(ofStage.length).toBeGreaterThan(20)
  expect(stepsOf('kube-proxy-replacement', /^services$/)).toEqual(ofStage)
})

test("Cilium serves Services wave by wave, and only kube-proxy's rules go", () => {
  const facts = moved()
  expect(blockers(facts)).toEqual([])
  const changes = planned(facts).steps.filter(({ kind, tasks }) => kind === 'change' && tasks.length > 0)
  const waves = changes.filter(({ stepId }) => /^services-agents-\d/.test(stepId))
  expect(waves.map(({ targets }) => targets)).toEqual([['a1'], ['s1'], ['s2'], ['s3']])
  const [values, rules] = ['services-values', 'kube-proxy-rules'].map(
    (id) => changes.find(({ stepId }) => stepId === id)?.tasks[0]?.rendering.diffs?.[0]?.after,
  )
  expect(parse(values ?? '')).toMatchObject({
    kubeProxyReplacement: true,
    socketLB: { hostNamespaceOnly: true },
    updateStrategy: { type: 'OnDelete' },
  })
  expect(rules).toContain('-X KUBE-SERVICES')
  expect(rules).not.toContain('KUBE-KUBELET-CANARY')
  expect(changes.every(({ undo }) => undo !== undefined && !('impossible' in undo))).toBe(true)
})

test("K3s' own range of NodePorts is Cilium's too", () => {
  const facts = moved({ nodePort: { bindProtection: false } })
  for (const { k3s } of Object.values(facts.nodes))
    k3s.flags['service-node-port-range'] = { value: '20000-22767', from: '/etc/rancher/k3s/config.yaml' }
  const step = planned(facts).steps.find(({ stepId }) => stepId === 'services-values')
  expect(parse(step?.tasks[0]?.rendering.diffs?.[0]?.after ?? '')).toMatchObject({
    nodePort: { range: '20000,22767', bindProtection: false },
  })
})

test('when all of it is done, nothing is left to do', () => {
  const facts = moved({ kubeProxyReplacement: true })
  facts.kube.cilium.config = { ...facts.kube.cilium.config, 'kube-proxy-replacement': 'true' }
  for (const { k3s, unit, netfilter } of Object.values(facts.nodes)) {
    netfilter.rulesets['ip-nft'] = '*nat\n:KUBE-KUBELET-CANARY - [0:0]\n:KUBE-POSTROUTING - [0:0]\nCOMMIT\n'
    if (unit.role === 'server')
      k3s.flags['disable-kube-proxy'] = { value: 'true', from: '/etc/rancher/k3s/config.yaml' }
  }
  expect(planned(facts).steps).toEqual([])
})

test('what would leave the cluster without Services blocks the run', () => {
  expect(blockers(moved({ k8sServiceHost: '' }))[0]).toMatch(/no address of the API/)
  expect(blockers(moved({ k8sServiceHost: '10.43.0.1', k8sServicePort: 443 })).join()).toMatch(/was not tested/)
  expect(blockers(moved({ loadBalancer: { mode: 'dsr' } }))[0]).toMatch(/loadBalancer\.mode is "dsr"/)
  expect(blockers(routedFacts('tunnel')).join()).toMatch(/no address of the API/)
})

test('warns of what clients may notice', () => {
  const facts = moved()
  facts.kube.services.push({
    namespace: 'shop',
    name: 'basket',
    type: 'ClusterIP',
    clusterIp: '10.43.7.9',
    ports: [],
    selector: {},
    sticky: true,
  })
  facts.obstacles?.volumes.push({ kind: 'nfs', name: 'pv-1', claim: 'shop/files', accessModes: [] })
  const a1 = facts.nodes.a1
  if (a1?.firewall) a1.firewall.firewalld = []
  const warnings = planned(facts)
    .findings.filter(({ level }) => level === 'warns')
    .map(({ detail }) => detail)
  for (const said of [/another pod once.*: shop\/basket/, /cilium#21541.*shop\/files/, /cilium#35388/])
    expect(warnings.filter((one) => said.test(one))).toHaveLength(1)
})
