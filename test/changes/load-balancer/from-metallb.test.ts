import { expect, test } from 'vitest'
import { policiesFor } from '../../../src/changes/load-balancer/layout.ts'
import { policyObjects, poolObjects } from '../../../src/changes/load-balancer/objects.ts'
import { layoutOf } from '../../../src/changes/load-balancer/origin.ts'
import { addressPool, advertisement, balanced } from '../../support/metallb-objects.ts'
import { someInventory } from '../../support/some-facts.ts'
import { factsWith, lan, programs, usual } from './cluster.ts'

const layoutWith = async (...objects) => layoutOf(await factsWith(...objects), someInventory)
const byName = (layout, of) => Object.fromEntries(layout.placed.map((one) => [one.service.name, of(one)]))
const marksOf = (layout) => byName(layout, ({ marks }) => marks)
const announcersOf = (layout) => byName(layout, (one) => policiesFor(one, layout.policies).map(({ name }) => name))
const other = (more = {}) => addressPool('other', '192.168.77.200/30', more)
const web = balanced('shop/web', '192.168.77.240')
const db = balanced('shop/db', '192.168.77.201')

test('one pool and one advertisement become one pool and one policy, and no Service is touched', async () => {
  const layout = await layoutWith(...usual, web)
  expect(poolObjects(layout, '1.19.4')).toMatchObject([
    { apiVersion: 'cilium.io/v2', spec: { blocks: [{ start: '192.168.77.240', stop: '192.168.77.250' }] } },
  ])
  expect(poolObjects(layout, '1.17.6')[0].apiVersion).toBe('cilium.io/v2alpha1')
  expect(poolObjects(layout, '1.19.4')[0].spec).not.toHaveProperty('serviceSelector')
  expect(policyObjects(layout)).toMatchObject([{ spec: { loadBalancerIPs: true } }])
  expect([marksOf(layout), announcersOf(layout)]).toEqual([{ web: {} }, { web: ['all'] }])
})

test.each(['metallb.io', 'metallb.universe.tf'])('what %s asks for is asked of Cilium', async (prefix) => {
  const asking = (key) => ({ annotations: { [`${prefix}/${key}`]: 'x' } })
  const layout = await layoutWith(
    ...usual,
    balanced('shop/a', '192.168.77.241', asking('loadBalancerIPs')),
    balanced('shop/b', '192.168.77.242', asking('address-pool')),
    balanced('shop/c', '192.168.77.243', { ...asking('address-pool'), spec: { loadBalancerIP: '192.168.77.243' } }),
  )
  expect(marksOf(layout)).toEqual({ a: { ips: '192.168.77.241' }, b: { ips: '192.168.77.242' }, c: {} })
})

test('a shared address stays shared, also across namespaces, and is announced once', async () => {
  const sharing = { annotations: { 'metallb.io/allow-shared-ip': 'dns' } }
  const layout = await layoutWith(
    ...usual,
    balanced('b/udp', '192.168.77.245', sharing),
    balanced('a/tcp', '192.168.77.245', sharing),
  )
  const shared = { ips: '192.168.77.245', sharedAs: 'dns', sharedWith: 'a,b' }
  expect(marksOf(layout)).toEqual({ tcp: shared, udp: { ...shared, announce: 'false' } })
  expect(announcersOf(layout)).toEqual({ tcp: ['all'], udp: [] })
})

test('a Service of another class is not announced', async () => {
  const layout = await layoutWith(
    ...usual,
    balanced('shop/vip', '192.168.77.9', { spec: { loadBalancerClass: 'other' } }),
  )
  expect(marksOf(layout)).toEqual({ vip: { announce: 'false' } })
})

test.each([
  ['gives addresses only on request', { autoAssign: false }],
  ['has two selectors', { serviceAllocation: { serviceSelectors: [{}, { matchLabels: { a: 'b' } }] } }],
  ['no longer selects its Service', { serviceAllocation: { namespaces: ['elsewhere'] } }],
])('a pool that %s serves by label', async (_, spec) => {
  const layout = await layoutWith(...usual, other(spec), web, db)
  expect(marksOf(layout)).toEqual({ web: {}, db: { pool: 'other' } })
  expect(layout.pools[1].selector.matchExpressions).toEqual([
    { key: 'cni-migrate.io/pool', operator: 'In', values: ['other'] },
  ])
})

test("a pool's namespaces become a selector", async () => {
  const namespaceSelectors = [{ matchLabels: { 'kubernetes.io/metadata.name': 'shop' } }]
  const layout = await layoutWith(...usual, other({ serviceAllocation: { namespaces: ['a'], namespaceSelectors } }), db)
  expect(layout.pools[1].selector.matchExpressions).toEqual([
    { key: 'io.kubernetes.service.namespace', operator: 'In', values: ['a', 'shop'] },
  ])
  expect(marksOf(layout)).toEqual({ db: {} })
})

test('advertisements that differ only in their pools need no label', async () => {
  const each = ['lan', 'other'].map((name) => advertisement(name, { ipAddressPools: [name] }))
  const layout = await layoutWith(...programs, lan, other(), ...each, web, db)
  expect([marksOf(layout), announcersOf(layout)]).toEqual([
    { web: {}, db: {} },
    { web: ['lan'], db: ['lan'] },
  ])
})

test('each Service is announced from the nodes and interfaces of its pool, or not at all', async () => {
  const nodeSelectors = [{ matchLabels: { rack: 'a' } }, { matchLabels: { rack: 'b' } }]
  const layout = await layoutWith(
    ...programs,
    lan,
    other(),
    addressPool('unused', '192.168.77.100/32'),
    web,
    db,
    balanced('shop/quiet', '192.168.77.100'),
    advertisement('front', { ipAddressPools: ['lan'] }),
    advertisement('back', { ipAddressPools: ['other'], nodeSelectors, interfaces: ['eth0.7'] }),
  )
  expect(announcersOf(layout)).toEqual({ web: ['front'], db: ['back', 'back-2'], quiet: [] })
  expect(policyObjects(layout)[2].spec).toMatchObject({ interfaces: ['^eth0\\.7$'] })
  expect(layout.policies[2].nodes.matchExpressions[0]).toEqual({ key: 'rack', operator: 'In', values: ['b'] })
})

test('only nodes with a speaker announce', async () => {
  const facts = await factsWith(...usual)
  facts.kube.pods.push({ ...facts.kube.pods[0], namespace: 'metallb-system', owner: 'DaemonSet/speaker', node: 's2' })
  expect(layoutOf(facts, someInventory).policies[0].nodes.matchExpressions).toEqual([
    { key: 'kubernetes.io/hostname', operator: 'In', values: ['s2'] },
    { key: 'node.kubernetes.io/exclude-from-external-load-balancers', operator: 'DoesNotExist', values: [] },
  ])
})
