import { describe, expect, test } from 'vitest'
import { firewallVerdict } from '../../../src/cluster/firewall/managers.ts'
import type { FirewallFacts } from '../../../src/cluster/host/firewall.ts'
import { firewallOpen } from '../../../src/moves/preflight/network-checks.ts'
import { nodesAcceptPods } from '../../../src/moves/preflight/pods-accepted.ts'
import { keepInventory } from '../../support/kept-facts.ts'
import { onNetwork } from '../../support/on-network.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

function withFirewall(firewall: Partial<FirewallFacts>, over: Record<string, string> = {}) {
  const facts = someFacts()
  const node = facts.nodes.s1
  if (node) {
    node.firewall = { ufw: null, firewalld: null, silent: [], ...firewall }
    Object.assign(node.host.services, over)
  }
  return facts
}
const rule = (to: string, from: string, action = 'ALLOW IN') => ({ to, from, action })
const ufw = (...rules: ReturnType<typeof rule>[]) => ({ ufw: { incoming: 'deny', rules } })
const zone = (over: object) => ({
  name: 'public',
  target: 'default',
  interfaces: [],
  sources: [],
  services: [],
  ports: [],
  richRules: [],
  ...over,
})
const other = '192.168.77.12'

describe('a port of s1, from another node:', () => {
  test.each<[string, Partial<FirewallFacts>, number, string, string]>([
    ['no front end', {}, 4240, 'tcp', 'open'],
    ['denied by default', ufw(), 4240, 'tcp', 'closed'],
    ['by its number', ufw(rule('4240/tcp', '192.168.77.0/24')), 4240, 'tcp', 'open'],
    ['of another protocol', ufw(rule('4240/udp', 'Anywhere')), 4240, 'tcp', 'closed'],
    ['from elsewhere', ufw(rule('4240', '10.0.0.0/8')), 4240, 'tcp', 'closed'],
    ['in a span', ufw(rule('2379:2380/tcp', 'Anywhere')), 2380, 'tcp', 'open'],
    [
      'the first rule counts',
      ufw(rule('8473/udp', 'Anywhere', 'DENY IN'), rule('Anywhere', other)),
      8473,
      'udp',
      'closed',
    ],
    ['everything from that node', ufw(rule('Anywhere', other)), 8473, 'udp', 'open'],
    ['on its interface', ufw(rule('8473/udp on eth0', 'Anywhere')), 8473, 'udp', 'open'],
    ['on another interface only', ufw(rule('Anywhere on cni0', 'Anywhere')), 8473, 'udp', 'closed'],
    ['IPv6 only', ufw(rule('Anywhere (v6)', 'Anywhere (v6)')), 8473, 'udp', 'closed'],
    [
      'a zone by its interface',
      { firewalld: [zone({ interfaces: ['eth0'], ports: ['8473/udp'] })] },
      8473,
      'udp',
      'open',
    ],
    ['not in the zone', { firewalld: [zone({ interfaces: ['eth0'] })] }, 8473, 'udp', 'closed'],
    [
      'a trusted source wins',
      { firewalld: [zone({ interfaces: ['eth0'] }), zone({ target: 'ACCEPT', sources: ['192.168.77.0/24'] })] },
      8473,
      'udp',
      'open',
    ],
    [
      'rich rules are not understood',
      { firewalld: [zone({ interfaces: ['eth0'], richRules: ['rule x'] })] },
      8473,
      'udp',
      'unknown',
    ],
    ['it did not answer', { silent: ['ufw'] }, 8473, 'udp', 'unknown'],
  ])('%s', (_, firewall, port, protocol, verdict) => {
    expect(firewallVerdict(withFirewall(firewall).nodes.s1, { source: other, port, protocol, device: 'eth0' })).toBe(
      verdict,
    )
  })

  test("rules of nftables' own service are unknown", () => {
    expect(
      firewallVerdict(withFirewall({}, { nftables: 'active' }).nodes.s1, {
        source: other,
        port: 1,
        protocol: 'tcp',
        device: 'eth0',
      }),
    ).toBe('unknown')
  })
})

describe("Cilium's pod range", () => {
  const levels = (firewall: Partial<FirewallFacts>) =>
    firewallOpen(withFirewall(firewall), someInventory)
      .filter(({ target }) => target === 's1')
      .map(({ level }) => level)
  test('must be allowed like the old one', () => {
    expect(levels({})).toEqual(['fine'])
    expect(levels(ufw(rule('Anywhere', '10.42.0.0/16'), rule('Anywhere', '10.52.0.0/16')))).toEqual(['fine', 'warns'])
    expect(levels(ufw(rule('Anywhere', '10.42.0.0/16')))).toEqual(['blocks', 'warns'])
    expect(levels({ firewalld: [zone({ target: 'ACCEPT', sources: ['10.42.0.0/16'] })] })).toEqual(['blocks', 'warns'])
    expect(levels(ufw())).toEqual(['warns', 'warns'])
  })

  test("needs firewalld's trust too, although the ports of K3s are open to all", () => {
    const firewalld = [
      zone({ ports: ['6443/tcp', '10250/tcp'] }),
      zone({ target: 'ACCEPT', sources: ['10.42.0.0/16'] }),
    ]
    expect(levels({ firewalld })).toEqual(['blocks', 'warns'])
  })

  test('is allowed only at the ports of K3s where the old one is not trusted', () => {
    const [{ commands }] = firewallOpen(withFirewall(ufw()), someInventory)
    expect(commands.map(({ command }) => command)).toEqual(
      [6443, 10_250].map((port) => `ufw allow proto tcp from 10.52.0.0/16 to any port ${port}`),
    )
  })
})

describe('with dual-stack, a rule for the IPv4 range alone blocks:', () => {
  const dual = (firewall: Partial<FirewallFacts>) => onNetwork('vxlan', { dualStack: true }, withFirewall(firewall))
  test.each([
    [ufw(rule('Anywhere', '10.42.0.0/16')), 'ufw allow from fd00:42::/56'],
    [
      { firewalld: [zone({ name: 'trusted', target: 'ACCEPT', sources: ['10.42.0.0/16'] })] },
      'firewall-cmd --zone=trusted --add-source=fd00:42::/56 && firewall-cmd --permanent --zone=trusted --add-source=fd00:42::/56',
    ],
  ])('%j', (firewall, command) => {
    expect(firewallOpen(dual(firewall), keepInventory)[0]).toMatchObject({ level: 'blocks', commands: [{ command }] })
  })

  test('ip6tables', () => {
    const facts = dual({})
    Object.assign(facts.nodes.s1?.netfilter.rulesets ?? {}, { 'ip6-nft': '*filter\n:INPUT DROP [0:0]\nCOMMIT\n' })
    const commands = [6443, 10_250].map((port) => ({
      command: `ip6tables-nft -I INPUT -s fd00:42::/56 -p tcp --dport ${port} -j ACCEPT`,
    }))
    expect(nodesAcceptPods(facts, keepInventory)).toMatchObject([{ level: 'blocks', commands }])
  })
})
