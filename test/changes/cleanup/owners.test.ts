import { describe, expect, test } from 'vitest'
import { staleHostPortRules } from '../../../src/changes/cleanup/owners.ts'
import { ciliumRules } from '../../../src/cluster/cilium/rules.ts'
import { flannelRules } from '../../../src/cluster/flannel/rules.ts'
import { kubeProxyRules } from '../../../src/cluster/netfilter/kube-proxy.ts'
import { kubeRouterRules } from '../../../src/cluster/netfilter/kube-router.ts'
import { planRemoval, type RuleFinder } from '../../../src/cluster/netfilter/removal.ts'
import { parse } from '../../../src/cluster/netfilter/ruleset.ts'
import { fixture, foreign, plant, rulesFixtures } from '../../cluster/netfilter/fixtures.ts'

const allGone = () => true
const cidr = '10.42.0.0/16'
const plan = (text: string, ...recognisers: RuleFinder[]) => planRemoval(parse(text), recognisers)
const hostport = fixture('k3s-1.21.3-hostport.nft.rules')
const container = '7f3a29c9daa8299117c1266c25ef6efcc95e535f07f8a3ca23e304db3aaad625'
const chainsIn = (text: string, pattern: RegExp) =>
  [...text.matchAll(/^:(\S+) /gm)].map((match) => match[1] ?? '').filter((name) => pattern.test(name))

describe('kube-router', () => {
  test.each(rulesFixtures.filter((name) => !name.includes('ip6')))('%s: its chains and the jumps to them', (name) => {
    const text = fixture(name)
    const removal = plan(text, kubeRouterRules)
    expect(Object.keys(removal)).toEqual(['filter'])
    expect(removal.filter?.chains.toSorted()).toEqual(chainsIn(text, /^KUBE-(ROUTER|POD-FW|NWPLCY)-/).toSorted())
    const lines = text.split('\n').map((line) => line.replace(/^\[\d+:\d+\] /, ''))
    expect(removal.filter?.rules).toEqual(
      lines.filter((line) => /^-A (INPUT|FORWARD|OUTPUT) .*(-j KUBE-ROUTER-|KUBE-ROUTER rule)/.test(line)),
    )
  })

  test('all jumps and ACCEPT rules of version 2.6, also those that exist twice', () => {
    const text = fixture('kube-router-2.6.3.rules')
    const rules = plan(text, kubeRouterRules).filter?.rules ?? []
    expect(rules).toHaveLength(6)
    expect(plan(plant(text, { filter: rules }), kubeRouterRules).filter?.rules).toHaveLength(12)
  })

  test('nothing in IPv6 rules without kube-router', () => {
    expect(plan(fixture('k3s-1.21.3.ip6.rules'), kubeRouterRules)).toEqual({})
  })

  test("other programs' jumps to its chains, because the kernel would keep the chains otherwise", () => {
    const text = plant(fixture('kube-router-2.6.3.rules'), {
      filter: [':MINE - [0:0]', '-A MINE -m comment --comment mine -g KUBE-ROUTER-INPUT', '-A MINE -j DROP'],
    })
    const rules = plan(text, kubeRouterRules).filter?.rules
    expect(rules).toContain('-A MINE -m comment --comment mine -g KUBE-ROUTER-INPUT')
    expect(rules).not.toContain('-A MINE -j DROP')
  })

  test('the older wording of the ACCEPT rule, and another order of its matches', () => {
    const lines = [
      '-A INPUT -m comment --comment "rule to explicitly ACCEPT traffic that comply to network policies" -m mark --mark 0x20000/0x20000 -j ACCEPT',
      '-A INPUT -m mark --mark 0x20000/0x20000 -m comment --comment "KUBE-ROUTER rule to explicitly ACCEPT traffic that comply to network policies" -j ACCEPT',
    ]
    const text = `*filter\n:INPUT ACCEPT [0:0]\n${lines.join('\n')}\nCOMMIT\n`
    expect(plan(text, kubeRouterRules)).toEqual({ filter: { chains: [], rules: lines } })
    expect(plan(text.replaceAll('INPUT', 'MINE'), kubeRouterRules)).toEqual({})
  })
})

describe('kube-proxy', () => {
  test.each(rulesFixtures)("%s: its chains, and not the kubelet's or kube-router's", (name) => {
    const text = fixture(name)
    const left = [...new Set(chainsIn(text, /^KUBE-/))].filter(
      (chain) => !Object.values(plan(text, kubeProxyRules)).some(({ chains }) => chains.includes(chain)),
    )
    const others = /^KUBE-(FIREWALL|KUBELET-CANARY|IPTABLES-HINT|MARK-DROP|ROUTER-\w+|(NWPLCY|POD-FW)-\w+)$/
    expect(left.filter((chain) => !others.test(chain))).toEqual([])
    expect(plan(`*nat\n${left.map((chain) => `:${chain} - [0:0]\n`).join('')}COMMIT\n`, kubeProxyRules)).toEqual({})
  })

  test('chains that an old kubelet writes too are nothing to remove when they are alone', () => {
    const shared = ':KUBE-MARK-MASQ - [0:0]\n:KUBE-POSTROUTING - [0:0]\n'
    expect(plan(`*nat\n${shared}COMMIT\n`, kubeProxyRules)).toEqual({})
    expect(plan(`*nat\n:KUBE-SERVICES - [0:0]\n${shared}COMMIT\n`, kubeProxyRules).nat?.chains).toHaveLength(3)
  })
})

describe('flannel', () => {
  test('its chains and jumps', () => {
    const text = fixture('kube-router-2.6.3.rules')
    expect(plan(text, flannelRules(cidr))).toEqual({
      filter: { chains: ['FLANNEL-FWD'], rules: ['-A FORWARD -m comment --comment "flanneld forward" -j FLANNEL-FWD'] },
    })
  })

  test('rules of K3s 1.21, which have no chains or comments, by their exact form', () => {
    expect(plan(hostport, flannelRules(cidr))).toEqual({
      filter: { chains: [], rules: [`-A FORWARD -s ${cidr} -j ACCEPT`, `-A FORWARD -d ${cidr} -j ACCEPT`] },
      nat: {
        chains: [],
        rules: [
          `-A POSTROUTING -s ${cidr} -d ${cidr} -j RETURN`,
          `-A POSTROUTING -s ${cidr} ! -d 224.0.0.0/4 -j MASQUERADE --random-fully`,
          `-A POSTROUTING ! -s ${cidr} -d 10.42.1.0/24 -j RETURN`,
          `-A POSTROUTING ! -s ${cidr} -d ${cidr} -j MASQUERADE --random-fully`,
        ],
      },
    })
    expect(plan(hostport, flannelRules('10.52.0.0/16'))).toEqual({})
  })

  test("not a FORWARD rule without a comment, unless flannel's nat rules exist too", () => {
    const text = `*filter\n:FORWARD ACCEPT [0:0]\n-A FORWARD -s ${cidr} -j ACCEPT\n-A FORWARD -d ${cidr} -m comment --comment "flanneld forward" -j ACCEPT\nCOMMIT\n`
    expect(plan(text, flannelRules(cidr)).filter?.rules).toEqual([
      `-A FORWARD -d ${cidr} -m comment --comment "flanneld forward" -j ACCEPT`,
    ])
  })

  test('IPv4 and IPv6 rules of a dual-stack cluster', () => {
    const masq = '-m comment --comment "flanneld masq"'
    const text = `*nat\n:POSTROUTING ACCEPT [0:0]\n-A POSTROUTING -s fd00:42::/56 ${masq} ! -d ff00::/8 -j MASQUERADE\nCOMMIT\n`
    expect(plan(text, flannelRules(`${cidr},fd00:42::/56`)).nat?.rules).toHaveLength(1)
    expect(plan(text, flannelRules(cidr))).toEqual({})
  })
})

describe('host ports', () => {
  test('of a pod that is gone, with the shared chains', () => {
    expect(plan(hostport, staleHostPortRules(allGone))).toEqual({
      nat: {
        chains: expect.arrayContaining([
          'CNI-DN-c33a9e50d8a59d494c361',
          'CNI-HOSTPORT-DNAT',
          'CNI-HOSTPORT-MASQ',
          'CNI-HOSTPORT-SETMARK',
        ]),
        rules: [
          '-A PREROUTING -m addrtype --dst-type LOCAL -j CNI-HOSTPORT-DNAT',
          '-A OUTPUT -m addrtype --dst-type LOCAL -j CNI-HOSTPORT-DNAT',
          '-A POSTROUTING -m comment --comment "CNI portfwd requiring masquerade" -j CNI-HOSTPORT-MASQ',
        ],
      },
    })
  })

  test('only of the given network', () => {
    const onCilium = hostport.replaceAll('dnat name: \\"cbr0\\"', 'dnat name: \\"portmap\\"')
    expect(onCilium).not.toBe(hostport)
    expect(plan(onCilium, staleHostPortRules(allGone, ['portmap']))).toEqual(
      plan(hostport, staleHostPortRules(allGone)),
    )
    expect(plan(onCilium, staleHostPortRules(allGone))).toEqual({})
  })

  test('nothing of running pods, and nothing when the running pods are not known', () => {
    expect(
      plan(
        hostport,
        staleHostPortRules((id) => id !== container),
      ),
    ).toEqual({})
    expect(plan(hostport, staleHostPortRules(null))).toEqual({})
  })

  test('without the shared chains, if another network uses them', () => {
    const other =
      '-A CNI-HOSTPORT-DNAT -p tcp -m comment --comment "dnat name: \\"portmap\\" id: \\"abcd\\"" -m multiport --dports 80 -j CNI-DN-000000000000000000000'
    const text = plant(hostport, { nat: [':CNI-DN-000000000000000000000 - [0:0]', other] })
    const removal = plan(text, staleHostPortRules(allGone)).nat
    expect(removal?.chains).toEqual(['CNI-DN-c33a9e50d8a59d494c361'])
    expect(removal?.rules).toEqual([expect.stringContaining(container)])
  })

  test('without the shared chains, if they have rules of others', () => {
    const text = plant(hostport, { nat: ['-A CNI-HOSTPORT-MASQ -s 192.0.2.0/24 -j RETURN'] })
    expect(plan(text, staleHostPortRules(allGone)).nat?.chains).toEqual(['CNI-DN-c33a9e50d8a59d494c361'])
  })
})

test('Cilium: its chains in all tables, and the jumps to them', () => {
  const text = fixture('cilium-1.13.9-beside-flannel.nft.rules')
  const removal = plan(text, ciliumRules)
  expect(Object.keys(removal).toSorted()).toEqual(['filter', 'mangle', 'nat', 'raw'])
  const chains = Object.values(removal).flatMap((one) => one.chains)
  expect(chains.toSorted()).toEqual(chainsIn(text, /^CILIUM_/).toSorted())
  const rules = Object.values(removal).flatMap((one) => one.rules)
  expect(rules).toHaveLength(text.match(/cilium-feeder: /g)?.length ?? 0)
  expect(rules.every((rule) => rule.includes('cilium-feeder'))).toBe(true)
})

test('rules that only look similar belong to no owner', () => {
  const owners = [kubeRouterRules, flannelRules(cidr), ciliumRules, staleHostPortRules(allGone)]
  const text = '*filter\n:INPUT ACCEPT [0:0]\n:FORWARD ACCEPT [0:0]\nCOMMIT\n*nat\n:POSTROUTING ACCEPT [0:0]\nCOMMIT\n'
  expect(plan(plant(text, foreign), ...owners)).toEqual({})
})
