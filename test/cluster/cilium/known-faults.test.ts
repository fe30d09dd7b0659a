import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { knownFaults, safeWithoutKubeProxy, whyNodesCutOff } from '../../../src/cluster/cilium/known-faults.ts'
import { bestRelease } from '../../../src/cluster/cilium/releases.ts'
import { ciliumValues } from '../../../src/cluster/cilium/values.ts'
import type { Facts } from '../../../src/cluster/facts/facts.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

function withLoadBalancer(address = '192.168.77.11'): Facts {
  const facts = someFacts()
  const service = { namespace: 'kube-system', name: 'traefik', type: 'LoadBalancer', clusterIp: '10.43.0.9' }
  facts.kube.services.push({ ...service, ports: [], selector: {}, addresses: [address] })
  return facts
}

const cilium = (more: object = {}) => ({ ...someInventory.cilium, version: '1.19.4', ...more })
const notFine = (facts: Facts, more?: object) =>
  knownFaults(facts, cilium(more)).filter(({ level }) => level !== 'fine')
const ipam = (facts: Facts, more?: object) =>
  ciliumValues({ ...someInventory, cilium: cilium(more) }, facts, 'beside').defaultLBServiceIPAM

test('1.19.4 beside ServiceLB gets the value that lets pods reach the nodes, and a warning with the release to take', () => {
  expect(ipam(withLoadBalancer())).toBe('none')
  expect(notFine(withLoadBalancer())).toMatchObject([
    {
      level: 'warns',
      detail: expect.stringMatching(/cilium#44430.*kube-system\/traefik/),
      fix: 'set cilium.version in the inventory to 1.19.10',
    },
  ])
})

test.each(['1.18.12', '1.19.5'])('%s needs neither', (version) => {
  expect(ipam(withLoadBalancer(), { version })).toBeUndefined()
  expect(notFine(withLoadBalancer(), { version })).toEqual([])
})

test.each([
  { kubeProxyReplacement: true, values: { defaultLBServiceIPAM: 'lbipam' } },
  { values: { defaultLBServiceIPAM: 'lbipam' } },
])('refused: %j', (more) => {
  expect(notFine(withLoadBalancer(), more)).toMatchObject([{ level: 'blocks' }])
})

test("a cluster without ServiceLB keeps Cilium's own load balancer addresses", () => {
  const more = { values: { l2announcements: { enabled: true } } }
  expect(ipam(withLoadBalancer('192.168.77.200'), more)).toBeUndefined()
  expect(ipam(withLoadBalancer(), more)).toBe('none')
})

test('of an installed release: the cause of unreachable nodes, and no replacement of kube-proxy', () => {
  const facts = withLoadBalancer()
  facts.kube.cilium.chart = { by: 'helm-chart-object', version: null, values: '{}' }
  expect(whyNodesCutOff(facts, cilium())?.detail).toContain('no pod reaches a node')
  expect(safeWithoutKubeProxy(facts, cilium())).toMatchObject([{ level: 'blocks' }])
  facts.kube.cilium.chart.values = 'defaultLBServiceIPAM: none'
  expect(whyNodesCutOff(facts, cilium())).toBeNull()
  expect(safeWithoutKubeProxy(facts, cilium())).toMatchObject([{ level: 'warns' }])
  facts.kube.cilium.chart.version = '1.19.5'
  expect(safeWithoutKubeProxy(facts, cilium())).toMatchObject([{ level: 'fine' }])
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
})

test('a crash that is only reported warns, and names the nodes', () => {
  const facts = someFacts()
  Object.assign(facts.nodes.a1?.host ?? {}, { kernel: '7.2.5-1-default' })
  expect(notFine(facts, { version: '1.18.6' })).toMatchObject([
    { level: 'warns', detail: expect.stringContaining('a1 (7.2.5-1-default)') },
  ])
  expect(notFine(facts, { version: '1.19.10' })).toEqual([])
})

test.each([
  ['v1.34.10+k3s1', '6.8.0-45-generic', '1.19.10'],
  ['v1.36.3+k3s1', '7.2.0', '1.20.5'],
  ['v1.37.1+k3s1', '6.12.0', '1.20.5'],
  ['v1.31.4+k3s1', '7.2.0', '1.17.18'],
  ['v1.32.9+k3s1', '5.4.0-200-generic', '1.17.18'],
  ['v1.33.1+k3s1', '4.18.0-553.16.1.el8_10.x86_64', '1.19.10'],
  ['v1.27.16+k3s1', '6.1.0', '1.16.19'],
])('K3s %s on Linux %s takes Cilium %s', (kubernetes, kernel, release) => {
  expect(bestRelease({ kubernetes, kernels: ['6.1.0', kernel] })).toBe(release)
})
