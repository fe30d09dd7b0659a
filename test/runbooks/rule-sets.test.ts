import { expect, test } from 'vitest'
import { nodesAcceptPods } from '../../src/moves/preflight/pods-accepted.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'
import { both, eachIsTold, filter, flag, on, onServers, policy, rules } from './spoiled.ts'

const input = (lines: string) =>
  `*filter\n:INPUT ACCEPT [0:0]\n:FORWARD ACCEPT [0:0]\n:KUBE-FORWARD - [0:0]\n${lines}COMMIT\n`

eachIsTold([
  ['both backends', on('s1', rules(filter(''), 'ip-legacy')), 'warns', /has rules in ip-nft and ip-legacy/],
  [
    'not enforced',
    both(policy({}), on('s1', rules('*filter\n:KUBE-FORWARD - [0:0]\nCOMMIT\n'))),
    'blocks',
    /they are not enforced today/,
  ],
  [
    'a frozen firewall',
    both(onServers(flag('disable-network-policy', 'true')), (facts) => {
      for (const node of facts.kube.nodes)
        node.annotations['k3s.io/node-args'] = '["server","--disable-network-policy"]'
    }),
    'warns',
    /controller is off, but its old rules/,
  ],
  [
    'rules for the old range',
    on('s1', rules(filter('-A FORWARD -s 10.42.0.0/16 -m comment --comment mine -j ACCEPT\n'))),
    'warns',
    /has rules for today's pod range 10\.42/,
  ],
  [
    "rules for flannel's link",
    on('s1', rules(filter('-A FORWARD -i cni0 -j ACCEPT\n'))),
    'warns',
    /flannel's interfaces, which will not apply to Cilium's pods: -A FORWARD -i cni0/,
  ],
  ['rules for one node', on('s1', rules(filter('-A FORWARD -s 10.42.1.0/24 -j LOG\n'))), 'blocks', /-s 10\.42\.1\.0/],
  [
    'FORWARD ends with a catch-all, as on Oracle Cloud',
    on('s1', rules(input('-A FORWARD -j REJECT --reject-with icmp-host-prohibited\n'))),
    'warns',
    /FORWARD drops by default/,
  ],
  [
    'INPUT ends with a catch-all',
    on('s1', rules(input('-A INPUT -i lo -j ACCEPT\n-A INPUT -j REJECT --reject-with icmp-host-prohibited\n'))),
    'blocks',
    /no rule accepts 10\..*iptables-nft -I INPUT -s 10\./,
  ],
  [
    'INPUT of NixOS, which lets cni0 in',
    on(
      's1',
      rules(
        input(
          ':nixos-fw - [0:0]\n:refuse - [0:0]\n-A INPUT -j nixos-fw\n-A nixos-fw -i cni0 -j ACCEPT\n-A nixos-fw -j refuse\n-A refuse -j DROP\n',
        ),
      ),
    ),
    'blocks',
    /INPUT denies by default/,
  ],
  ['FORWARD drops', on('s1', rules(filter(''))), 'warns', /FORWARD drops by default/],
  [
    'native nftables',
    on('s1', (node) => {
      node.netfilter.nftTables = ['inet mine']
    }),
    'blocks',
    /inet mine/,
  ],
])

const { podCidr } = someInventory.cilium

test.each([
  `-A INPUT -s ${podCidr} -j ACCEPT\n-A INPUT -j DROP\n`,
  '-A INPUT ! -i eth0 -j ACCEPT\n-A INPUT -j DROP\n',
  '-A INPUT -j ACCEPT\n-A INPUT -j DROP\n',
  '-A INPUT -p tcp -m tcp --dport 6443 -j ACCEPT\n-A INPUT -p tcp -m multiport --dports 22,10250 -j ACCEPT\n-A INPUT -j DROP\n',
  ':mine - [0:0]\n-A INPUT -s 192.0.2.1/32 -g mine\n-A mine -j DROP\n',
])("Cilium's pods are accepted: %j", (lines) => {
  const facts = someFacts()
  on('s1', rules(input(lines)))(facts)
  expect(nodesAcceptPods(facts, someInventory)).toMatchObject([{ level: 'fine' }])
})
