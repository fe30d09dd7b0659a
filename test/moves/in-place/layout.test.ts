import { expect, test } from 'vitest'
import * as layouts from '../../../src/moves/in-place/layout.ts'
import { onNetwork } from '../../support/on-network.ts'
import { someFacts } from '../../support/some-facts.ts'

const { layoutsOf, pinnedRoutesText, routeText, standByRequest } = layouts
const layoutOf = (facts, name, inventory) => layoutsOf(facts, inventory)(name)
const textOf = (routes) => routes.map(routeText).join('\n')
const pinnedRoutes = (layout, network) => textOf(layouts.pinnedRoutes(layout, network))
const flannelRoutes = (layout) => textOf(layouts.flannelRoutes(layout))

const cluster = '10.42.0.0/16'
const withMtu = (mtu: number) => ({ cilium: { mtu, tunnelPort: 8473 } })
const layout = { own: '10.42.2.0/23', others: ['10.42.4.0/23'], cluster, mtu: 1450, pluginFolder: '/plugins' }

test("a node's layout lists the others from the next by name on, and leaves room for the tunnel", () => {
  expect(layoutOf(someFacts(), 's2', withMtu(9000))).toEqual({
    own: '10.42.1.0/24',
    others: ['10.42.2.0/24', '10.42.3.0/24', '10.42.0.0/24'],
    cluster,
    mtu: 8950,
    pluginFolder: '/var/lib/rancher/k3s/data/cni',
  })
})

test.each([null, 'fd00::/64', '10.42.0.0/24 dev eth0'])(
  'a node with the range %s has none, and is in no route',
  (range) => {
    const facts = someFacts()
    facts.kube.nodes[0].podCidr = range
    expect(layoutOf(facts, 's1', withMtu(1500))).toBeNull()
    expect(layoutOf(facts, 's2', withMtu(1500))?.others).toEqual(['10.42.2.0/24', '10.42.3.0/24'])
  },
)

test('pinned routes are the two halves of each range, the same for both networks', () => {
  const parts = (network: 'flannel' | 'cilium') =>
    pinnedRoutes(layout, network)
      .split('\n')
      .map((line) => /^route replace (\S+) proto 197 .*dev (\S+)/.exec(line)?.slice(1).join(' '))
  const halves = [2, 3, 4, 5].map((third) => `10.42.${third}.0/24`)
  expect(parts('flannel')).toEqual(halves.map((half, at) => `${half} ${at < 2 ? 'cni0' : 'flannel.1'}`))
  expect(parts('cilium')).toEqual(halves.map((half) => `${half} cilium_host`))
  expect(pinnedRoutes(layout, 'cilium').match(/\S+(?= proto.* mtu 1450)/g)).toEqual(halves.slice(2))
})

test('a range above 128.0.0.0 is halved too', () => {
  const routes = pinnedRoutes({ ...layout, own: '192.168.255.0/24', others: [] }, 'cilium')
  expect(routes.match(/\S+\/25/g)).toEqual(['192.168.255.0/25', '192.168.255.128/25'])
})

test("a rollback gives back the whole ranges, without our protocol's number", () => {
  expect(flannelRoutes(layout).split('\n')).toEqual([
    expect.stringMatching(/^route replace 10\.42\.2\.0\/23 proto kernel dev cni0 .*src 10\.42\.2\.1$/),
    'route replace 10.42.4.0/23 via 10.42.4.0 dev flannel.1 onlink',
  ])
})

test('in a large cluster a node has routes to all others, and tries its tunnel to eight', () => {
  const others = Array.from({ length: 30 }, (_, at) => `10.42.${10 + at}.0/24`)
  const { settings, ciliumRoutes, peers } = standByRequest({ ...layout, others }, 'flannel')
  expect(settings).toEqual({
    families: [{ router: '10.42.2.1', own: '10.42.2.0/23', cluster }],
    flannelMtu: 1450,
    ciliumMtu: 1450,
    flannelLink: 'flannel.1',
  })
  expect(ciliumRoutes).toHaveLength(62)
  expect(peers).toEqual(
    [10, 11, 12, 13, 14, 15, 16, 17].map((n) => ({ router: `10.42.${n}.1`, flannel: `10.42.${n}.0` })),
  )
})

test('with host-gw, both networks route through the other nodes, and pods keep the MTU', () => {
  const direct = layoutOf(onNetwork('host-gw'), 's1', withMtu(1500))
  const address = someFacts().kube.nodes[1].internalIp
  for (const network of ['flannel', 'cilium'])
    expect(pinnedRoutes(direct, network)).toContain(`route replace 10.42.1.128/25 proto 197 via ${address}\n`)
  expect(flannelRoutes(direct)).toContain(`route replace 10.42.1.0/24 via ${address}`)
  const { settings, peers } = standByRequest(direct, 'flannel')
  expect([settings, peers]).toEqual([{ families: expect.anything(), flannelMtu: 1500, ciliumMtu: 1500 }, []])
})

test('with WireGuard, a node fences its uplink, and tries its tunnel to all others', () => {
  const others = Array.from({ length: 30 }, (_, at) => `10.42.${10 + at}.0/24`)
  const encrypted = { ...layoutOf(onNetwork('wireguard-native'), 's1', withMtu(1500)), others }
  const { settings, peers, ...routes } = standByRequest(encrypted, 'flannel')
  const [flannel, cilium] = [routes.flannelRoutes, routes.ciliumRoutes].map(textOf)
  const fence = { device: 'eth0', port: 8473 }
  expect(settings).toMatchObject({ flannelMtu: 1420, ciliumMtu: 1355, flannelLink: 'flannel-wg', fence })
  expect(flannel).toContain('10.42.10.0/25 proto 197 dev flannel-wg\n')
  expect(cilium).toContain('10.42.10.0/25 proto 197 dev cilium_host src 10.42.0.1 mtu 1355\n')
  expect(peers).toHaveLength(30)
  expect(flannelRoutes(encrypted)).not.toContain('flannel-wg')
})

test('if dual-stack, the ranges of IPv6 are pinned too', () => {
  const both = layoutOf(onNetwork('vxlan', { dualStack: true }), 's1', withMtu(1500))
  expect(standByRequest(both, 'flannel').settings.families[1]).toEqual({
    router: 'fd00:42::1',
    own: 'fd00:42::/64',
    cluster: 'fd00:42::/56',
  })
  expect(pinnedRoutes(both, 'flannel')).toContain(
    'fd00:42:0:1:8000::/65 proto 197 via fd00:42:0:1:: dev flannel-v6.1 onlink',
  )
  expect(pinnedRoutes(both, 'cilium')).toContain('fd00:42::/65 proto 197 dev cilium_host src fd00:42::1\n')
})

test('a node that Cilium reaches without a tunnel keeps that way, and the others keep the tunnel', () => {
  const two = { ...layout, others: ['10.42.4.0/23', '10.42.6.0/23'] }
  const pinned = layouts.pinnedRoutes(two, 'cilium')
  const present = [
    '10.42.4.0/23 via 192.168.1.14 dev eth0 proto kernel',
    '10.42.6.0/23 via 10.42.2.1 dev cilium_host proto kernel src 10.42.2.1 mtu 1450',
    '172.16.0.0/16 via 192.168.1.1 dev eth0 proto kernel',
  ]
  const now = layouts.asRoutedNow(pinned, two, present)
  expect(now.filter((route) => !pinned.includes(route)).map(({ to, via }) => `${to} via ${via}`)).toEqual([
    '10.42.4.0/24 via 192.168.1.14',
    '10.42.5.0/24 via 192.168.1.14',
  ])
  expect(now).toHaveLength(pinned.length)
})

test('a plan shows the routes to a few nodes, and counts the others', () => {
  const others = Array.from({ length: 200 }, (_, at) => `10.42.${at + 1}.0/24`)
  const lines = pinnedRoutesText({ ...layoutOf(someFacts(), 's1', withMtu(1500)), others }, 'flannel').split('\n')
  expect(lines.slice(33)).toEqual([expect.stringContaining('10.42.16.128/25'), '# the same for 184 more nodes', ''])
})
