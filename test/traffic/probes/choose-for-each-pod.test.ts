import { expect, test } from 'vitest'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { chooseForEachPod, serversToTry } from '../../../src/traffic/probes/choose-for-each-pod.ts'
import { clusterFacts } from './cluster-facts.ts'

const pods = ['s1', 's2'].flatMap((node) =>
  ['shop', 'pay'].map((namespace) => ({ namespace, name: `web-${node}`, node, ports: [8080] })),
)
const closed = { podSelector: {}, policyTypes: ['Ingress'], ingress: [{ from: [{ podSelector: {} }] }] }

function facts(...specs: [namespace: string, spec: unknown][]) {
  const base = clusterFacts(pods)
  const policies = specs.map(([namespace, spec], at) => ({
    namespace,
    name: `p${at}`,
    spec: policySpecSchema.parse(spec),
  }))
  const nodes = ['s1', 's2'].map((name, at) => ({ name, internalIp: `192.0.2.${at + 1}`, annotations: {} }))
  const namespaces = ['shop', 'pay', 'kube-system'].map((name) => ({
    name,
    labels: { 'kubernetes.io/metadata.name': name },
  }))
  const services = base.kube.services.map((one) => ({ ...one, selector: { 'k8s-app': 'kube-dns' } }))
  const dns = {
    ...base.kube.pods[0],
    namespace: 'kube-system',
    name: 'dns',
    node: 's1',
    labels: { 'k8s-app': 'kube-dns' },
  }
  // Only the parts that are read.
  return {
    ...base,
    kube: {
      ...base.kube,
      nodes,
      namespaces,
      services,
      policies,
      pods: [...base.kube.pods, dns],
      cilium: { config: {} },
    },
  } as unknown as typeof base
}
const all = new Set(pods.map(({ namespace, name }) => `${namespace}/${name}:8080`))

test('every pod that answers gets allowed and denied pairs', () => {
  const pairs = chooseForEachPod(facts(['shop', closed]), all).policies
  for (const node of ['s1', 's2']) {
    const to = pairs.filter((one) => one.to === `shop/web-${node}`)
    expect(to.some(({ allowed, from }) => allowed && from.startsWith('shop/'))).toBe(true)
    expect(to.some(({ allowed }) => !allowed)).toBe(true)
    expect(to.every(({ allowed, from }) => allowed === from.startsWith('shop/'))).toBe(true)
  }
  expect(pairs.filter(({ to }) => to.startsWith('pay/')).every(({ allowed }) => allowed)).toBe(true)
  expect(new Set(pairs.map(({ id }) => id)).size).toBe(pairs.length)
})

test('pods that do not answer their own node are left out', () => {
  const pairs = chooseForEachPod(facts(), new Set(['shop/web-s1:8080'])).policies
  expect(new Set(pairs.map(({ to }) => to))).toEqual(new Set(['shop/web-s1']))
  expect(serversToTry(facts()).map(({ id }) => id)).toContain('node:s1>shop/web-s1:8080')
})

test('for an ipBlock that contains pods, the verdicts of Cilium and of kube-router differ', () => {
  const block = { podSelector: {}, ingress: [{ from: [{ ipBlock: { cidr: '10.42.0.0/16' } }] }] }
  const [one] = chooseForEachPod(facts(['shop', block]), all).policies.filter(
    ({ from, to }) => from.startsWith('pay/') && to.startsWith('shop/'),
  )
  expect(one).toMatchObject({ allowed: false, allowedBefore: true })
})

test('the verdicts follow the settings of the Cilium that runs', () => {
  const base = facts(['shop', { podSelector: {}, ingress: [{ from: [{ ipBlock: { cidr: '10.42.0.0/16' } }] }] }])
  const config = { 'policy-cidr-match-mode': 'pods', 'cluster-pool-ipv4-cidr': '10.42.0.0/16' }
  const kube = { ...base.kube, cilium: { ...base.kube.cilium, config, chart: { version: '1.20.6' } } }
  const fromPods = chooseForEachPod({ ...base, kube } as typeof base, all).policies.filter(({ from }) =>
    from.includes('/'),
  )
  expect(new Set(fromPods.map(({ allowed }) => allowed))).toEqual(new Set([true]))
})

test('DNS is tried from every namespace, with the verdict of its egress policies', () => {
  const pairs = chooseForEachPod(facts(['pay', { podSelector: {}, policyTypes: ['Egress'] }]), all).dns
  const of = (namespace: string) => pairs.filter(({ from }) => from.startsWith(`${namespace}/`))
  expect(of('shop').map(({ allowed, kind }) => [allowed, kind])).toEqual([
    [true, 'dns'],
    [true, 'dns'],
  ])
  expect(of('pay').every(({ allowed }) => !allowed)).toBe(true)
})

test('host ports are tried from another node, and so is the pod itself', () => {
  const base = facts()
  const [pod, ...rest] = base.kube.pods
  if (!pod) throw new Error('no pod')
  const containerPorts = [{ name: null, port: 8080, protocol: 'TCP', hostPort: 9100 }]
  const withPort = { ...base, kube: { ...base.kube, pods: [{ ...pod, containerPorts }, ...rest] } }
  expect(chooseForEachPod(withPort, all).hostPorts).toEqual([
    expect.objectContaining({
      id: 'node:s2>host-port:s1:9100',
      fromNode: 's2',
      toNode: 's1',
      pod: 'shop/web-s1',
      direct: expect.objectContaining({ id: 'node:s2>shop/web-s1:8080' }),
    }),
  ])
})
