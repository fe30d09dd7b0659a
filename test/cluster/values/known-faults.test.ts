import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { releaseChange } from '../../../src/changes/release/release-change.ts'
import { bestRelease } from '../../../src/cluster/cilium/releases.ts'
import { nodesSparedNow, whyNodesCutOff } from '../../../src/cluster/values/node-addresses.ts'
import { ciliumValues } from '../../../src/cluster/values/values.ts'
import { CLUSTER, isBlocking } from '../../../src/engine/model.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { switched } from '../../../src/moves/in-place/switched.ts'
import { knownFaults } from '../../../src/moves/preflight/cilium-faults.ts'
import { nodesReachableSteps } from '../../../src/moves/stages/nodes-reachable.ts'
import { trialFacts } from '../../support/kept-facts.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

function withLoadBalancer(address = '192.168.77.11', facts = someFacts()): Facts {
  const service = { namespace: 'kube-system', name: 'traefik', type: 'LoadBalancer', clusterIp: '10.43.0.9' }
  facts.kube.services.push({ ...service, ports: [], selector: {}, addresses: [address] })
  return facts
}

const cilium = (more: object = {}) => ({ ...someInventory.cilium, version: '1.19.4', ...more })
const notFine = (facts: Facts, more?: object) =>
  knownFaults(facts, cilium(more)).filter(({ level, kind }) => level !== 'fine' && kind !== 'note')
const ipam = (facts: Facts, more?: object) =>
  ciliumValues({ ...someInventory, cilium: cilium(more) }, facts, 'beside').defaultLBServiceIPAM

test.each(['1.19.0', '1.19.4', '1.19.5', '1.19.11', '1.20.5'])(
  '%s beside ServiceLB gets the value in every stage',
  (version) => {
    const inventory = { ...someInventory, cilium: cilium({ version }) }
    for (const stage of ['beside', 'node-by-node', 'carrying', 'auditing', 'enforcing'] as const)
      expect(ciliumValues(inventory, withLoadBalancer(), stage).defaultLBServiceIPAM).toBe('none')
    expect(ipam(someFacts(), { version })).toBe('none')
    expect(notFine(withLoadBalancer(), { version })).toEqual([])
  },
)

test('1.18 does not need it, nor a later release without ServiceLB', () => {
  expect(ipam(withLoadBalancer(), { version: '1.18.12' })).toBeUndefined()
  const facts = someFacts()
  for (const { k3s } of Object.values(facts.nodes)) k3s.flags['disable+'] = { value: 'servicelb', from: '/config.yaml' }
  expect(ipam(facts, { version: '1.19.11' })).toBeUndefined()
  expect(notFine(facts, { version: '1.19.11' })).toEqual([])
})

test.each([
  { kubeProxyReplacement: true, values: { defaultLBServiceIPAM: 'lbipam' } },
  { values: { defaultLBServiceIPAM: 'lbipam' } },
  { version: '1.19.6', values: { defaultLBServiceIPAM: 'lbipam' } },
  { version: '1.19.11', kubeProxyReplacement: true, values: { defaultLBServiceIPAM: 'lbipam' } },
])('refused: %j', (more) => {
  expect(notFine(withLoadBalancer(), more)).toMatchObject([{ level: 'blocks' }])
})

test("a cluster without ServiceLB keeps Cilium's own load balancer addresses", () => {
  const more = { values: { l2announcements: { enabled: true } } }
  expect(ipam(withLoadBalancer('192.168.77.200'), more)).toBeUndefined()
  expect(ipam(withLoadBalancer(), more)).toBe('none')
})

function installed(version: string | null, values: string, facts = withLoadBalancer()): Facts {
  facts.kube.cilium.chart = { by: 'helm-chart-object', version, values }
  return facts
}

test.each([
  [null, '{}', 'blocks', 'no pod reaches a node'],
  ['1.19.6', '{}', 'blocks', 'no pod reaches another node'],
  ['1.19.11', '{}', 'warns', 'at the latest without kube-proxy'],
  ['1.19.11', 'kubeProxyReplacement: true', 'blocks', 'no pod reaches another node'],
])('installed: %s with %s %s', (version, values, level, detail) => {
  const facts = installed(version, values)
  expect(nodesSparedNow(facts, '1.19.4')).toMatchObject([{ level, detail: expect.stringContaining(detail) }])
  expect(whyNodesCutOff(facts, '1.19.4')?.detail).toContain(detail)
  expect(releaseChange({ inventory: { cilium: cilium() }, facts }, 'services').after).toMatch(
    /defaultLBServiceIPAM: none/,
  )
  expect(whyNodesCutOff(installed(version, 'defaultLBServiceIPAM: none'), '1.19.4')).toBeNull()
})

test('a run that installed Cilium without the value switches no node, and is told how to go on', async () => {
  const facts = installed('1.19.6', '{}', withLoadBalancer('192.168.77.11', trialFacts()))
  const world = { inventory: someInventory, look: async () => facts }
  await expect(switched.apply(world, CLUSTER, {}, {})).rejects.toMatchObject({
    message: expect.stringMatching(/cilium#44430.*No node was switched/),
    context: { next: expect.stringContaining('migrate rollback --to keeper, then migrate resume') },
  })
})

test('the step nodes-reachable adds the value where it lacks, and is done only when the agents have restarted', () => {
  const changeOf = (facts: Facts) =>
    nodesReachableSteps['nodes-reachable']({ inventory: someInventory, facts }).operation.diff(facts, CLUSTER)
  const repaired = 'MTU: 1500\ndefaultLBServiceIPAM: none\n'
  expect(changeOf(installed('1.19.10', 'MTU: 1500\n'))).toMatchObject({ after: repaired })
  const marked = `${repaired}annotations: {cni-migrate.io/held-for: nodes-reachable}\n`
  expect(changeOf(installed('1.19.10', marked))).toMatchObject({ after: repaired })
  expect(changeOf(installed('1.19.10', repaired))).toBeNull()
  expect(changeOf(installed('1.18.12', 'MTU: 1500\n'))).toBeNull()
  expect(
    changeOf(installed('1.19.10', 'l2announcements: {enabled: true}', withLoadBalancer('192.168.77.200'))),
  ).toBeNull()
  expect(changeOf(someFacts())).toBeNull()
})

test('the fault with ipBlocks blocks only a cluster that has one', () => {
  const facts = someFacts()
  expect(notFine(facts)).toEqual([])
  const spec = policySpecSchema.parse({ egress: [{ to: [{ ipBlock: { cidr: '192.0.2.0/24' } }] }] })
  facts.kube.policies.push({ namespace: 'shop', name: 'out', spec })
  expect(notFine(facts)).toMatchObject([
    { level: 'blocks', detail: expect.stringMatching(/CVE-2026-56743.*shop\/out/) },
  ])
  expect(notFine(facts, { values: { clustermesh: { policyDefaultLocalCluster: false } } })).toEqual([])
  expect(notFine(facts, { version: '1.18.10' })).toEqual([])
  const values = { clustermesh: { policyDefaultLocalCluster: true } }
  expect(notFine(facts, { version: '1.18.10', values })).toMatchObject([{ level: 'blocks' }])
})

test('a crash that is only reported warns, and names the nodes', () => {
  const facts = someFacts()
  Object.assign(facts.nodes.a1?.host ?? {}, { kernel: '7.2.5-1-default' })
  expect(notFine(facts, { version: '1.17.18' })).toMatchObject([{ level: 'warns' }])
  expect(notFine(facts, { version: '1.18.6' })).toMatchObject([
    { level: 'warns', detail: expect.stringContaining('a1 (7.2.5-1-default)') },
  ])
  expect(notFine(facts, { version: '1.19.11' })).toEqual([])
  expect(notFine(facts, { version: '1.19.6' })).toMatchObject([{ fix: expect.stringMatching(/ to 1\.19\.12,/) }])
  Object.assign(facts.nodes.a1?.host ?? {}, { kernel: '7.3.0' })
  expect(notFine(facts, { version: '1.19.6' })).toEqual([])
})

test.each([
  ['v1.34.10+k3s1', '6.8.0-45-generic', '1.20.6'],
  ['v1.36.3+k3s1', '7.2.0', '1.20.6'],
  ['v1.37.4+k3s1', '7.3.0', '1.20.6'],
  ['v1.32.9+k3s1', '6.12.0', '1.19.12'],
  ['v1.31.4+k3s1', '6.12.0', '1.18.18'],
  ['v1.32.9+k3s1', '5.4.0-200-generic', '1.17.18'],
  ['v1.33.1+k3s1', '4.18.0-553.16.1.el8_10.x86_64', '1.20.6'],
  ['v1.27.16+k3s1', '6.1.0', '1.16.19'],
])('K3s %s on Linux %s takes Cilium %s', (kubernetes, kernel, release) => {
  expect(bestRelease({ kubernetes, kernels: ['6.1.0', kernel] })).toBe(release)
})

test('a kernel without BTF gets the newest series that runs on it, and no older patch of a later one', () => {
  expect(bestRelease({ kubernetes: 'v1.36.3+k3s1', kernels: ['6.12.0'], lacksBtf: true })).toBe('1.18.18')
})

test('a kernel that is too old for every release is left to pre-flight', () => {
  expect(bestRelease({ kubernetes: 'v1.36.3+k3s1', kernels: ['4.14.0'] })).toBe('1.20.6')
})

test('if no release fits the kernels, the advice names none', () => {
  const facts = someFacts()
  Object.assign(facts.nodes.s1?.host ?? {}, { kernel: '5.4.0' })
  Object.assign(facts.nodes.a1?.host ?? {}, { kernel: '7.2.5' })
  expect(notFine(facts, { version: '1.17.18' })).toMatchObject([{ fix: 'boot those nodes with another kernel' }])
})

test('a fault names each way around it, and each of them helps', () => {
  const facts = someFacts()
  const spec = policySpecSchema.parse({ podSelector: {}, ingress: [{ from: [{ ipBlock: { cidr: '10.0.0.0/8' } }] }] })
  facts.kube.policies.push({ namespace: 'shop', name: 'lan', spec })
  const [{ level, fix = '' }] = notFine(facts)
  const [, version] = /to (1\.19\.\d+), or write clustermesh.policyDefaultLocalCluster: false/.exec(fix) ?? []
  expect([level, version]).toEqual(['blocks', expect.any(String)])
  expect(notFine(facts, { version }).filter(isBlocking)).toEqual([])
  expect(notFine(facts, { values: { clustermesh: { policyDefaultLocalCluster: false } } })).toEqual([])
})

test("once Cilium's pools have replaced ServiceLB, nothing advises the value that would switch them off", () => {
  const levelsOf = (values: string) => {
    const facts = installed('1.19.4', values, withLoadBalancer('192.168.77.240'))
    for (const { k3s } of Object.values(facts.nodes))
      k3s.flags['disable+'] = { value: 'servicelb', from: '/config.yaml' }
    return nodesSparedNow(facts, '1.19.4').map(({ level }) => level)
  }
  expect(['l2announcements: {enabled: true}', '{}'].flatMap(levelsOf)).toEqual(['fine', 'warns'])
})
