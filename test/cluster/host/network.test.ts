import { expect, test } from 'vitest'
import { addressesSchema, linkKinds, networkFamily } from '../../../src/cluster/host/network.ts'
import { sameUplink } from '../../../src/moves/preflight/uplink.ts'
import { about, answered } from '../../collect/sections.ts'
import { found } from '../../runbooks/spoiled.ts'
import { someFacts } from '../../support/some-facts.ts'

test('a link has a name as the kernel allows it: it becomes a value of Cilium’s chart', () => {
  const accepts = (ifname: string) => addressesSchema.safeParse([{ ifname, flags: [], mtu: 1500 }]).success
  expect(['eth0', 'enp3s0f1np1', 'br-lan.12', 'wg_home'].filter((name) => !accepts(name))).toEqual([])
  expect(['', 'eth0\u2028image:', 'a\u0085b', 'a b', 'a/b', 'sixteen-letters-'].filter(accepts)).toEqual([])
})

test('a VLAN has its tag and its interface; the id of a VXLAN is no tag', () => {
  const link = (ifname: string) => ({ ifname, link: 'eth0', flags: ['UP'], mtu: 1500 })
  const said = answered({
    'network.links': JSON.stringify([link('eth0.20'), link('flannel.1')]),
    'network.kinds': '[]\n'.repeat(linkKinds.length),
    'network.vlans': '5: eth0.20@eth0: <UP> mtu 1500\\    vlan protocol 802.1Q id 20 <REORDER_HDR> addrgenmode eui64\n',
    'network.vxlans': '6: flannel.1: <UP> mtu 1450\\    vxlan id 20 dev eth0 srcport 0 0 dstport 8472 nolearning\n',
    'network.routes': '',
    'network.rules': '',
  })
  expect(networkFamily.parse(said, about).links.map(({ vlan }) => vlan)).toEqual([
    { id: 20, parent: 'eth0' },
    undefined,
  ])
})

test('a shaper is seen at the root of a link, below its mq, and as a rate of fq', () => {
  const roots = { eth0: 'cake', eth1: 'mq', eth2: 'fq', eth3: 'mq' }
  const said = answered({
    'network.links': JSON.stringify(
      Object.entries(roots).map(([ifname, qdisc]) => ({ ifname, qdisc, flags: ['UP'], mtu: 1500 })),
    ),
    'network.kinds': '[]\n'.repeat(linkKinds.length),
    'network.vlans': '',
    'network.queues': [
      'qdisc mq 1: dev eth1 root ',
      'qdisc tbf 8001: dev eth1 parent 1:1 rate 1Mbit burst 32Kb lat 50ms ',
      'qdisc fq 8002: dev eth2 root refcnt 2 limit 10000p maxrate 1Mbit ',
      'qdisc mq 0: dev eth3 root ',
      'qdisc fq_codel 0: dev eth3 parent :1 limit 10240p ',
      'qdisc clsact ffff: dev eth3 parent ffff:fff1 ',
    ].join('\n'),
    'network.routes': '',
    'network.rules': '',
  })
  expect(networkFamily.parse(said, about).links.map(({ shaper }) => shaper)).toEqual(['cake', 'tbf', 'fq', undefined])
})

test('flannel on another device than that of the node’s address blocks the move', () => {
  const facts = someFacts()
  expect(sameUplink(facts)).toMatchObject([{ level: 'fine' }])
  const { flags } = facts.nodes.s1?.k3s ?? {}
  if (flags) flags['flannel-iface'] = { value: 'eth0', from: '/etc/rancher/k3s/config.yaml' }
  expect(sameUplink(facts)).toMatchObject([{ level: 'fine' }])
  if (flags) flags['flannel-iface'] = { value: 'wg0', from: '/etc/rancher/k3s/config.yaml' }
  expect(sameUplink(facts)).toMatchObject([{ level: 'blocks', target: 's1', detail: expect.stringContaining('wg0') }])
})

test('nodes at two sites block with the true reason, and no firewall is blamed', () => {
  const atSites = (addressOf) =>
    found((facts) => {
      for (const node of facts.kube.nodes)
        node.annotations['flannel.alpha.coreos.com/public-ip-overwrite'] = addressOf(node)
      for (const path of facts.paths ?? []) path.outcome = 'timeout'
    }).map(({ level, detail, fix }) => `${level} ${detail}. ${fix}`)
  expect(atSites(() => '203.0.113.7')).toEqual(
    Array(4).fill(expect.stringMatching(/^blocks flannel reaches .* at 203.0.113.7, .*public-ip-overwrite.*VPN/)),
  )
  const inOneNetwork = atSites(({ internalIp }) => internalIp).join('\n')
  expect(inOneNetwork).toContain('every firewall')
  expect(inOneNetwork).not.toContain('public-ip-overwrite')
})
