import { expect, test } from 'vitest'
import { choosePairs } from '../../../src/traffic/probes/choose-pairs.ts'
import { exposedPortsOf, readExposedPorts } from '../../../src/traffic/probes/exposed-ports.ts'
import { locate, pair } from '../../../src/traffic/probes/pairs.ts'
import { looksLikeHttp } from '../../../src/traffic/probes/spared.ts'
import { entrancesKept } from '../judge/kept.ts'
import { clusterFacts } from './cluster-facts.ts'

const declared = (port: number, hostPort: number | null, name: string | null = null) => [
  { name, port, hostPort, protocol: 'TCP' },
]

/** An SSH server on a port that does not say so, behind ServiceLB, and a web server. */
function cluster(unprobed?: object) {
  const facts = clusterFacts([
    { namespace: 'git', name: 'forge', node: 'n1', ports: [7000] },
    { namespace: 'kube-system', name: 'svclb', node: 'n1', ports: [7022] },
    { namespace: 'shop', name: 'web', node: 'n1' },
  ])
  const [forge, svclb] = facts.kube.pods
  const of = { 'svccontroller.k3s.cattle.io/svcname': 'door', 'svccontroller.k3s.cattle.io/svcnamespace': 'git' }
  Object.assign(forge, { labels: { app: 'forge' }, containerPorts: declared(7000, null, 'git-ssh') })
  Object.assign(svclb, { labels: of, hostPorts: [7022], containerPorts: declared(7022, 7022) })
  const door = { namespace: 'git', name: 'door', clusterIp: '10.43.0.7', addresses: ['192.0.2.1'] }
  const ports = [{ protocol: 'TCP', port: 7022, nodePort: 30022, targetPort: 'git-ssh' }]
  Object.assign(facts.kube, {
    nodes: [{ name: 'n1', internalIp: '192.0.2.1', annotations: {} }],
    services: [{ ...door, type: 'LoadBalancer', selector: { app: 'forge' }, ports }],
  })
  return Object.assign(facts, unprobed && { unprobed: { namespaces: [], ports: [], ...unprobed } })
}

const toForge = [
  pair('node:n1', 'git/forge', 7000),
  pair('node:n1', 'service:git/door', 7022),
  pair('node:n1', 'node-port:n1', 30022),
  pair('node:n1', 'load-balancer:192.0.2.1', 7022),
  pair('node:n1', 'host-port:n1', 7022),
  pair('node:n1', 'kube-system/svclb', 7022),
]
const toWeb = pair('node:n1', 'shop/web', 8080)
const fromForge = pair('git/forge', 'shop/web', 8080)
const targets = (facts) => locate([...toForge, toWeb, fromForge], facts).get('n1') ?? []

test('every way to an SSH server is wary, and no other', async () => {
  expect(targets(cluster()).map(({ kind }) => kind)).toEqual([...toForge.map(() => 'wary'), 'tcp', 'tcp'])
  const entrances = await readExposedPorts(cluster(), async (_address, _port, isWary) => (isWary ? 'other' : 'open'))
  expect(entrances.map(({ outcome }) => outcome)).toEqual(['other', 'other', 'other'])
})

test('a server is taken for a web server by the name of its port, on every way to it', () => {
  const facts = cluster()
  const web = () => [...toForge, toWeb].filter((one) => looksLikeHttp(facts, one))
  expect(web()).toEqual([toWeb])
  facts.kube.pods[0].containerPorts[0].name = facts.kube.services[0].ports[0].targetPort = 'http-git'
  expect(web()).toEqual([...toForge, toWeb])
})

test("a pod's port that is excluded is probed by no way", () => {
  const facts = cluster({ ports: [7000] })
  expect(targets(facts).map(({ id }) => id)).toEqual([toWeb.id, fromForge.id])
  expect(exposedPortsOf(facts)).toEqual([])
})

test('a namespace that is excluded is neither client nor server, and takes no place among the pairs', () => {
  const facts = cluster({ namespaces: ['git'] })
  expect(targets(facts).map(({ id }) => id)).toEqual([toWeb.id])
  expect(choosePairs(facts).filter(({ id }) => id.includes('git/forge'))).toEqual([])
})

test('what is excluded is not called fine', async () => {
  const facts = cluster({ namespaces: ['git'], ports: [3306] })
  facts.kube.cilium = { ...facts.kube.cilium, chart: null, config: null }
  const tried = { ...facts, entrances: await readExposedPorts(facts, async () => 'open') }
  expect(entrancesKept(tried, tried)).toMatchObject([
    { level: 'unknown', detail: 'probes.exclude of the inventory leaves out the namespace git, port 3306' },
  ])
})
