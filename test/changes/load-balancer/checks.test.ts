import { expect, test } from 'vitest'
import { isBlocking } from '../../../src/engine/model.ts'
import {
  addressPool,
  advertisement,
  announcedBySpeaker,
  balanced,
  metalLbProgram,
} from '../../support/metallb-objects.ts'
import { someInventory } from '../../support/some-facts.ts'
import { addressesCanMove } from '../../support/stage-rules.ts'
import { factsWith, lan, programs, usual } from './cluster.ts'

const web = balanced('shop/lb', '192.168.77.240')
const inventoryWith = (cilium = {}) => ({
  ...someInventory,
  cilium: { ...someInventory.cilium, version: '1.19.10', values: { l2announcements: { enabled: true } }, ...cilium },
})
const said = (findings) => findings.map(({ detail, fix }) => `${detail}. ${fix}`).join('\n')
const blockers = (facts, cilium?) => said(addressesCanMove(facts, inventoryWith(cilium)).filter(isBlocking))
const warnings = (facts, cilium?) =>
  said(addressesCanMove(facts, inventoryWith(cilium)).filter(({ level }) => level === 'warns'))
const [speaker, controller] = programs
const rest = [lan, advertisement('all'), web]

/** With a ready pod of the Service on these nodes. */
async function serving(nodes: string[], localOnly: boolean, ...objects) {
  const facts = await factsWith(...usual, web, ...objects)
  const selector = { app: 'lb' }
  facts.kube.services.push({
    namespace: 'shop',
    name: 'lb',
    type: 'LoadBalancer',
    clusterIp: null,
    ports: [],
    selector,
    localOnly,
  })
  for (const node of nodes)
    facts.kube.pods.push({ ...facts.kube.pods[0], namespace: 'shop', labels: selector, node, ready: true })
  return facts
}

test('the usual MetalLB moves without a warning', async () => {
  const facts = await serving(['s1'], false, announcedBySpeaker(web))
  expect(addressesCanMove(facts, inventoryWith()).filter(({ level }) => level !== 'fine')).toEqual([])
})

test('a MetalLB that was removed since the plan blocks the stage', async () => {
  const found = addressesCanMove(await factsWith(...usual, web), inventoryWith(), await factsWith(web))
  expect(said(found.filter(isBlocking))).toBe(
    'MetalLB has been removed since the plan was made. migrate rollback, then plan again',
  )
})

test("a tenant's DaemonSet with the speaker's image is not taken for MetalLB", async () => {
  const namesake = metalLbProgram('speaker', { namespace: 'shop' })
  expect((await factsWith(namesake, ...usual, web)).balancers?.metalLb?.namespace).toBe('metallb-system')
  expect((await factsWith(namesake, web)).balancers).toMatchObject({ error: null, metalLb: null })
})

test.each([
  ['BGP peers', [...usual, { ...lan, kind: 'BGPPeer' }], /BGP peers.*MetalLB stays/],
  ['no advertisement', [...programs, lan], /no IPv4 IPAddressPool with an L2Advertisement/],
  ['no controller', [speaker, ...rest], /runs MetalLB's controller/],
  ['two MetalLBs', [...usual, speaker], /could not be read: two DaemonSets/],
  [
    'an object of an unknown form',
    [...usual, { ...lan, spec: { addresses: 1 } }],
    /IPAddressPool lan has an unknown format/,
  ],
  [
    'an address outside the pools',
    [...usual, balanced('shop/x', '192.168.77.9')],
    /in no IPv4 pool of MetalLB: shop\/x/,
  ],
  [
    'an annotation for another address',
    [...usual, balanced('shop/x', '192.168.77.241', { annotations: { 'lbipam.cilium.io/ips': '192.168.77.242' } })],
    /an address that differs from their present one: shop\/x/,
  ],
  [
    "MetalLB's class",
    [
      metalLbProgram('speaker', {}, ['--lb-class=m']),
      controller,
      ...rest,
      balanced('shop/x', '192.168.77.241', { spec: { loadBalancerClass: 'm' } }),
    ],
    /loadBalancerClass.*shop\/x/,
  ],
  [
    'a pool of Cilium',
    [...usual, { ...lan, kind: 'CiliumLoadBalancerIPPool' }],
    /has pools or announcement policies already.*lan/,
  ],
  [
    'a selector of no node',
    [...programs, lan, web, advertisement('a', { nodeSelectors: [{ matchLabels: { a: 'b' } }] })],
    /no node may announce shop\/lb/,
  ],
])('%s block', async (_, objects, text) => expect(blockers(await factsWith(...objects))).toMatch(text))

test('values and interfaces with which Cilium would not serve the addresses block', async () => {
  const facts = await factsWith(...usual, web)
  expect(blockers(facts, { wanted: { values: { defaultLBServiceIPAM: 'none' } } })).toMatch(/gives Services no address/)
  expect(blockers(facts, { devices: ['eth1'] })).toMatch(/network of eth0, which Cilium does not use/)
  expect(blockers(facts, { wanted: { values: { devices: 'eth+' } } })).toBe('')
})

test('a MetalLB that does not say what it announces blocks', async () => {
  expect(blockers(await serving(['s1'], false))).toMatch(/upgrade MetalLB/)
})

test('externalTrafficPolicy Local needs a pod on every node that may announce', async () => {
  const some = await serving(['s1', 's2'], true, announcedBySpeaker(web))
  expect(blockers(some)).toMatch(/may announce it from s3/)
  const everywhere = await serving(
    some.kube.nodes.map(({ name }) => name),
    true,
    announcedBySpeaker(web),
  )
  expect(addressesCanMove(everywhere, inventoryWith()).filter(isBlocking)).toMatchObject([
    { accept: ['address-stays-on-node:shop/lb'] },
  ])
})

test('what Cilium cannot say is named', async () => {
  const facts = await factsWith(
    ...usual,
    addressPool('six', 'fd00::/120'),
    addressPool('kept', '192.168.77.9/32', { autoAssign: false }),
    balanced('shop/x', null),
  )
  expect(blockers(facts)).toBe('')
  for (const text of [/not copy fd00::\/120/, /only to Services that have a label: kept/, /no address.*shop\/x/])
    expect(warnings(facts)).toMatch(text)
})

const keptBy = (metadata) => factsWith(metalLbProgram('speaker', metadata), controller, ...rest)

test('a manifest of K3s blocks until the servers skip it', async () => {
  const facts = await keptBy({ annotations: { 'objectset.rio.cattle.io/owner-name': 'metallb' } })
  expect(blockers(facts)).toBe('')
  facts.nodes.s1.manifests = [{ path: 'net/metallb.yaml', sha256: '', modifiedMs: 0 }]
  expect(blockers(facts)).toMatch(/each start of K3s applies .* touch \S+\/manifests\/metallb\.yaml\.skip/)
  for (const value of ['metallb', 'net']) {
    facts.nodes.s1.k3s.disabled = [{ value, from: 'config.yaml' }]
    expect(blockers(facts)).toBe('')
  }
})

test('Flux blocks until the person has suspended it, and the plan says what to remove from Git and when', async () => {
  const facts = await keptBy({
    labels: { 'kustomize.toolkit.fluxcd.io/name': 'infra', 'kustomize.toolkit.fluxcd.io/namespace': 'flux' },
  })
  const flux = (suspended, ours) => ({
    ...facts,
    kube: { ...facts.kube, flux: [{ kind: 'Kustomization', namespace: 'flux', name: 'infra', suspended, ours }] },
  })
  expect(blockers(flux(false, false))).toMatch(/before the run: flux suspend kustomization infra -n flux/)
  expect(blockers(flux(true, true))).toMatch(/flux suspend/)
  expect(blockers(flux(true, false))).toBe('')
  expect(warnings(flux(true, false))).toMatch(/once you need no rollback: remove MetalLB's objects from Git/)
})

test('Argo CD blocks while it syncs by itself', async () => {
  const facts = await keptBy({
    annotations: { 'argocd.argoproj.io/tracking-id': 'lb:apps/DaemonSet:metallb-system/speaker' },
  })
  const argo = (...names) => ({
    ...facts,
    obstacles: { unread: {}, argo: names.map((name) => ({ namespace: 'argocd', name })) },
  })
  expect(blockers(argo('lb'))).toMatch(/remove syncPolicy.automated/)
  expect([blockers(argo('other')), warnings(argo('other'))]).toEqual([
    '',
    expect.stringMatching(/Git source of the Application lb/),
  ])
})

test('without MetalLB and a pool, ServiceLB stays', async () => {
  expect(warnings(await factsWith(balanced('shop/a', '192.168.77.11')))).toMatch(/ServiceLB stays/)
})

const atNodes = [
  balanced('shop/b', '192.168.77.11'),
  balanced('shop/a', '192.168.77.11'),
  balanced('shop/c', '192.168.77.11', { spec: { loadBalancerIP: '192.168.77.240' } }),
]

test('with a pool, the plan shows the old and new address of each Service', async () => {
  const [facts, cilium] = [await factsWith(...atNodes), { loadBalancerPool: '192.168.77.240/29' }]
  expect(blockers(facts, cilium).match(/shop\/. moves from \S+ to [\d.]+\d/g)).toEqual([
    'shop/a moves from 192.168.77.11 to 192.168.77.241',
    'shop/b moves from 192.168.77.11 to 192.168.77.242',
    'shop/c moves from 192.168.77.11 to 192.168.77.240',
  ])
})

test.each([
  [{ loadBalancerPool: '192.168.77.240/31' }, /too small.*shop\/b/],
  [{ loadBalancerPool: '192.168.77.240/29', values: {} }, /nothing would announce/],
  [{ loadBalancerPool: '192.168.77.0/24' }, /addresses that nodes have: 192.168.77.11/],
])('the pool of %o blocks', async (cilium, text) => expect(blockers(await factsWith(...atNodes), cilium)).toMatch(text))

/** What the plan says of the leases of so many Services. */
async function ofLeases(length: number, values: object = {}, serviceClass: string | null = null) {
  const facts = await factsWith(...Array.from({ length }, (_, at) => balanced(`shop/s${at}`, null)))
  for (const service of facts.balancers.services) service.class = serviceClass
  const wanted = { values: { l2announcements: { enabled: true }, ...values } }
  return addressesCanMove(facts, inventoryWith({ loadBalancerPool: '192.168.77.128/25', wanted }))
    .filter(({ detail }) => detail.includes('the leases of'))
    .map(({ level, fix }) => `${level}: ${fix}`)
    .join()
}

test('many Services need a higher rate limit', async () => {
  expect(await ofLeases(16)).toMatch(/^warns.*k8sClientRateLimit: \{qps: 16/)
  expect(await ofLeases(16, { k8sClientRateLimit: { qps: 16 } })).toBe('')
  expect(await ofLeases(16, { k8sClientRateLimit: { qps: 5 } })).toMatch(/^warns/)
})

test('more Services than an agent can renew leases for block until the limit is raised', async () => {
  const within = (leaseRenewDeadline: string) => ({ l2announcements: { enabled: true, leaseRenewDeadline } })
  expect(await ofLeases(51)).toMatch(/^blocks/)
  expect(await ofLeases(51, { k8sClientRateLimit: { qps: 51 } })).toBe('')
  expect(await ofLeases(11, within('1s'))).toMatch(/^blocks/)
  expect(await ofLeases(51, within('1m1s'))).toMatch(/^warns/)
  expect(await ofLeases(51, {}, 'example.com/other')).toBe('')
})

test("a pool outside the nodes' networks blocks for the Services that have an address today", async () => {
  const facts = await factsWith(balanced('shop/a', '192.168.77.11'), balanced('shop/new', null))
  const names = (loadBalancerPool: string) =>
    addressesCanMove(facts, inventoryWith({ loadBalancerPool })).flatMap(({ accept = [] }) => accept)
  expect(names('192.168.9.240/29')).toEqual(['address-moves:shop/a', 'address-unreachable:shop/a'])
  expect(names('192.168.77.240/29')).toEqual(['address-moves:shop/a'])
})
