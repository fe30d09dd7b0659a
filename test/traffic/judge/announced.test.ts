import { globSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { nodePortsSame } from '../../../src/cluster/policies/node-ports.ts'
import { announcements } from '../../../src/model/steps/announcements.ts'
import { limitsWithoutKubeProxy } from '../../../src/moves/preflight/kube-proxy-limits.ts'
import { localAddressesReached, serviceLbBypassed } from '../../../src/moves/preflight/local-addresses.ts'
import { defaultK3s, withPaths } from '../probes/some-paths.ts'
import { datagramsKept, waysKept } from './kept.ts'

/** Traefik runs on s2 alone. */
function withLocal(more = {}) {
  const facts = defaultK3s()
  Object.assign(facts.kube.services[0], { localOnly: true, ...more })
  facts.kube.cilium = { ...facts.kube.cilium, chart: null, config: null }
  return facts
}
const warnings = (findings) => findings.filter(({ level }) => level === 'warns').map(({ detail }) => detail)
const told = (findings) =>
  findings.filter(({ level, accept }) => level === 'warns' || accept).map(({ detail }) => detail)
const planned = (facts, version, kubeProxyReplacement = false) =>
  told(localAddressesReached(facts, { version, kubeProxyReplacement, chart: { repo: '' }, values: {} }))

function onCilium(before, version, fails, outcome, config = {}) {
  const now = withPaths(structuredClone(before))
  now.ways = now.ways.map((path) => (fails(path) ? { ...path, outcome } : path))
  Object.assign(now.kube.cilium, {
    config: { ipam: 'kubernetes', ...config },
    chart: { by: 'helm', version, values: '' },
  })
  const findings = waysKept(withPaths(before), now)
  return { blocks: findings.some(({ level }) => level === 'blocks'), warnings: warnings(findings) }
}
const fromPodOn = (node, kind) => (path) => path.kind === kind && path.fromNode === node && path.from.includes('/')

test('the plan names what Cilium changes for Services with Local, where it can apply', () => {
  expect(planned(withLocal(), '1.19.4')).toEqual([
    expect.stringMatching(/load balancer addresses.*kube-system\/traefik/),
  ])
  expect(planned(withLocal(), '1.19.7')).toEqual([])
  expect(planned(withLocal(), '1.19.4', true)).toEqual([])
  expect(planned(withLocal({ localOnly: false }), '1.19.4')).toEqual([])
  expect(planned(withLocal({ externalIps: ['192.0.2.1'] }), '1.19.7')).toEqual([expect.stringContaining('externalIPs')])
  const ports = [{ protocol: 'UDP', port: 53, nodePort: 30_053 }]
  expect(planned(withLocal({ ports }), '1.19.7')).toEqual([expect.stringContaining('large UDP')])
  const alone = withLocal()
  alone.kube.nodes.length = 1
  expect(planned(alone, '1.19.4')).toEqual([])
})

test('a pod that is refused at such an address only warns', () => {
  expect(onCilium(withLocal(), '1.19.4', fromPodOn('s1', 'load-balancer'), 'refused')).toEqual({
    blocks: false,
    warnings: [
      expect.stringMatching(/^as the plan announced.*external address of kube-system\/traefik .* from shop\/web-s1/),
    ],
  })
})

test('a path that never worked is not called an announced loss', () => {
  const before = withPaths(withLocal())
  const isRefused = fromPodOn('s1', 'load-balancer')
  before.ways = before.ways.map((path) => (isRefused(path) ? { ...path, outcome: 'refused' } : path))
  const now = structuredClone(before)
  Object.assign(now.kube.cilium, { config: {}, chart: { by: 'helm', version: '1.19.4', values: '' } })
  expect(warnings(waysKept(before, now))).toEqual([])
})

test("a refusal at ServiceLB's host port only warns too, where that is the Service's address", () => {
  const facts = withLocal()
  facts.kube.pods.find(({ name }) => name === 'traefik').node = 's1'
  const refused = fromPodOn('s2', 'host-port')
  expect(onCilium(facts, '1.19.4', refused, 'refused')).toEqual({
    blocks: false,
    warnings: [expect.stringMatching(/^as the plan announced.*host port of kube-system\/svclb/)],
  })
  facts.kube.services[0].addresses = ['198.51.100.1']
  expect(onCilium(facts, '1.19.4', refused, 'refused').blocks).toBe(true)
})

test.each([
  ['a release without the fault', {}, '1.19.7', fromPodOn('s1', 'load-balancer'), 'refused'],
  ['a Service without Local', { localOnly: false }, '1.19.4', fromPodOn('s1', 'load-balancer'), 'refused'],
  ['a time-out', {}, '1.19.4', fromPodOn('s1', 'load-balancer'), 'timeout'],
  ['a node that runs its pod', {}, '1.19.4', fromPodOn('s2', 'load-balancer'), 'refused'],
  ['a node as the client', {}, '1.19.4', (path) => path.kind === 'load-balancer' && path.from === 'node:s1', 'refused'],
])('%s still blocks', (_, service, version, fails, outcome) => {
  expect(onCilium(withLocal(service), version, fails, outcome).blocks).toBe(true)
})

test('with a new pod range, the same holds for its NodePorts, and for a time-out', () => {
  const atOtherNode = (path) => fromPodOn('s1', 'node-port')(path) && path.to === 'node-port:s2'
  expect(onCilium(withLocal(), '1.19.11', atOtherNode, 'timeout', { ipam: 'cluster-pool' })).toEqual({
    blocks: false,
    warnings: [expect.stringMatching(/^as the plan announced.*NodePort of kube-system\/traefik/)],
  })
  expect(onCilium(withLocal(), '1.19.11', atOtherNode, 'timeout').blocks).toBe(true)
})

const atSockets = { 'kube-proxy-replacement': 'true' }
const noProxy = { ...atSockets, 'bpf-lb-sock-hostns-only': 'true' }
test.each([
  ['node:s1', false, noProxy, 'warns'],
  ['shop/web-s1', true, noProxy, 'warns'],
  ['shop/web-s1', false, noProxy, 'blocks'],
  ['shop/web-s1', false, atSockets, 'warns'],
  ['shop/web-s1', false, { ...atSockets, 'disable-external-ip-mitigation': 'true' }, 'blocks'],
  ['node:s1', false, {}, 'blocks'],
  ['node:s1', false, { ...noProxy, 'disable-external-ip-mitigation': 'true' }, 'blocks'],
])('%s loses an external IP (Local: %s, %j): that %s, for TCP and UDP', (from, localOnly, config, level) => {
  const address = '192.0.2.1'
  const facts = withLocal({ localOnly, addresses: [address], externalIps: [address] })
  const fails = (path) => path.from === from && path.address === address
  expect(onCilium(facts, '1.19.4', fails, 'timeout', config).blocks).toBe(level === 'blocks')
  facts.kube.cilium.config = config
  const to = `load-balancer:${address}`
  const path = { id: 'a', kind: 'load-balancer', from, address, to, port: 53, receivers: [], sentBytes: [8] }
  const arriving = (arrivedBytes) => ({ ...facts, datagrams: [{ ...path, arrivedBytes }] })
  expect(datagramsKept(arriving([8]), arriving([]))).toMatchObject([{ level }])
})

const everyPod = { podSelector: { matchLabels: {}, matchExpressions: [] }, namespaceSelector: null, ipBlock: null }
function withPolicy(direction) {
  const facts = withLocal({ localOnly: false })
  const peers = [{ ...everyPod, namespaceSelector: everyPod.podSelector }]
  const rules =
    direction === 'Ingress' ? { ingress: [{ from: peers, ports: [] }] } : { egress: [{ to: peers, ports: [] }] }
  const spec = { podSelector: everyPod.podSelector, policyTypes: [direction], ingress: [], egress: [], ...rules }
  facts.kube.policies = [{ namespace: 'kube-system', name: 'all', spec }]
  return facts
}

test('the plan names the ports at which policies judge differently', () => {
  expect(warnings(nodePortsSame(withLocal()))).toEqual([])
  expect(warnings(nodePortsSame(withPolicy('Ingress')))).toEqual([
    expect.stringMatching(/another source address: kube-system\/traefik, kube-system\/svclb$/),
  ])
  expect(warnings(nodePortsSame(withPolicy('Egress')))).toEqual([
    expect.stringMatching(/an egress policy .*: kube-system\/all$/),
  ])
})

test('in the trial, a policy may drop a pod that calls a NodePort of its own node', () => {
  const trial = { 'enable-identity-mark': 'false' }
  const atOwnNode = (path) => fromPodOn('s2', 'node-port')(path) && path.to === 'node-port:s2'
  const blocks = (facts, fails, config) => onCilium(facts, '1.19.11', fails, 'timeout', config).blocks
  expect(blocks(withPolicy('Ingress'), atOwnNode, trial)).toBe(false)
  expect(blocks(withPolicy('Ingress'), atOwnNode, {})).toBe(true)
  expect(blocks(withPolicy('Ingress'), fromPodOn('s2', 'node-port'), trial)).toBe(true)
  expect(blocks(withLocal({ localOnly: false }), atOwnNode, trial)).toBe(true)
})

test('a pod whose egress policy allows only pods loses their ports on nodes, as the plan announced, and that holds up no switch', () => {
  const facts = withPolicy('Egress')
  const atNodePort = fromPodOn('a1', 'node-port')
  const lose = (fails, config = {}) => onCilium(facts, '1.19.11', fails, 'timeout', config)
  expect(lose(atNodePort).blocks).toBe(true)
  facts.kube.policies[0].namespace = 'shop'
  expect(lose(atNodePort)).toEqual({
    blocks: false,
    warnings: [expect.stringMatching(/^as the plan announced, an egress/)],
  })
  // The plan has announced neither. Only our probes are known to need them.
  const forbidden = { blocks: false, warnings: [expect.stringMatching(/^NetworkPolicies forbid it: shop\/all/)] }
  expect(lose(atNodePort, noProxy)).toEqual(forbidden)
  expect(lose(fromPodOn('a1', 'pod-to-node'))).toEqual(forbidden)
  facts.kube.policies[0].spec.egress.push({ to: [], ports: [] })
  expect(lose(atNodePort).blocks).toBe(true)
})

test('before kube-proxy goes, the plan names the Services that nodes will reach differently', () => {
  const limits = (facts, bpf = {}) =>
    told(limitsWithoutKubeProxy(facts, { bpf: { masquerade: true, ...bpf }, socketLB: { hostNamespaceOnly: true } }))
  const plain = (more = {}) => withLocal({ localOnly: false, ...more })
  expect(limits(plain())).toEqual([])
  for (const facts of [withLocal(), withPolicy('Ingress')])
    expect(limits(facts)).toEqual([expect.stringMatching(/NodePorts of other nodes.*: kube-system\/traefik$/)])
  const routed = plain({ externalIps: ['198.51.100.1'] })
  expect(limits(routed)).toEqual([expect.stringMatching(/externalIPs.*: kube-system\/traefik$/)])
  expect(limits(routed, { disableExternalIPMitigation: true })).toEqual([])
  expect(limits(plain({ externalIps: [routed.kube.nodes[0].internalIp] }))).toEqual([])
})

test("a day without a recorded call says nothing of nodes' calls to pods on the host network", () => {
  const facts = withLocal({ localOnly: false, externalIps: ['198.51.100.1'] })
  facts.flows = { fromMs: 0, untilMs: 86_400_000, flows: [], cronJobs: {}, leftOut: [] }
  const names = () => limitsWithoutKubeProxy(facts, {}, '1.19.4').flatMap(({ accept = [] }) => accept)
  expect(names()).toEqual([])
  for (const pod of facts.kube.pods) pod.hostNetwork = true
  expect(names()).toEqual(['external-ip:kube-system/traefik'])
})

test("the plan names the Services that suffer if clients pass ServiceLB's pod", () => {
  const named = (facts, version = '1.19.6') => told(serviceLbBypassed(facts, { version }))
  for (const facts of [withLocal(), withPolicy('Ingress'), withPolicy('Egress')])
    expect(named(facts)).toEqual([expect.stringMatching(/cilium#44730.*: kube-system\/traefik/)])
  for (const repaired of ['1.19.7', '1.20.0']) expect(named(withLocal(), repaired)).toEqual([])
  expect(named(withLocal({ localOnly: false }))).toEqual([])
  expect(named(withLocal({ addresses: ['198.51.100.1'] }))).toEqual([])
})

const inPackets = { socketLB: { hostNamespaceOnly: true } }

test("the plan says what pods reach differently if Cilium translates Services at the pods' sockets", () => {
  const facts = withPolicy('Ingress')
  Object.assign(facts.kube.services[0], { localOnly: false, externalIps: ['198.51.100.1'] })
  const said = (values) =>
    limitsWithoutKubeProxy(facts, { kubeProxyReplacement: true, ...values }, '1.19.4')
      .map(({ detail }) => detail)
      .join('\n')
  for (const words of ['Without socketLB.hostNamespaceOnly, the same applies to pods', 'a pod will reach itself']) {
    expect(said({})).toContain(words)
    expect(said(inPackets)).not.toContain(words)
  }
})

test.each([
  ['1.19.4', inPackets, false],
  ['1.19.4', {}, true],
  ['1.19.4', { ...inPackets, loadBalancer: { mode: 'dsr' } }, true],
  ['1.20.0', inPackets, true],
])("with Cilium %s and %j, the plan says that pods reach others' NodePorts: %s", (version, values, isSaid) => {
  const ports = [{ protocol: 'TCP', port: 80, nodePort: 30080 }]
  const found = limitsWithoutKubeProxy(withLocal({ ports }), { kubeProxyReplacement: true, ...values }, version)
  expect(found.some(({ detail }) => detail.startsWith('pods will reach the NodePorts of other nodes'))).toBe(isSaid)
})

const sources = globSync('src/{rollback,moves,traffic,changes,cluster,model}/**/*.ts', {
  exclude: ['src/traffic/judge/**'],
})
  .map((file) => readFileSync(file, 'utf8'))
  .join('\n')

test('each edit belongs to words of a plan', () => {
  expect(Object.keys(announcements).filter((name) => !sources.includes(`announcements['${name}']`))).toEqual([])
})

test('no step says in its own words what is open', () => {
  expect(sources.match(/exposure: (?!announcements\[|policiesHold).*/g)).toBeNull()
})

test('a NodePort that policies open only to the pod of its own node answers by luck, so its silence is no finding', () => {
  const facts = withPolicy('Ingress')
  facts.kube.policies[0].spec.ingress = []
  const atOwnNode = (path) => path.to === 'node-port:s2' && path.from === 'node:s2'
  expect(onCilium(facts, '1.19.11', atOwnNode, 'timeout').blocks).toBe(true)
  const traefik = facts.kube.pods.find(({ name }) => name === 'traefik')
  facts.kube.pods.push({ ...traefik, name: 'traefik-2', uid: 'other', node: 's3', ip: '10.42.2.77' })
  expect(onCilium(facts, '1.19.11', atOwnNode, 'timeout')).toEqual({ blocks: false, warnings: [] })
})
