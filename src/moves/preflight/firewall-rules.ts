/** What a move does to the rules of the nodes' own firewalls: docs/firewalls.md */
import { firewallKept, kept, passing, tunnelNew } from '../../cluster/firewall/checks.ts'
import { ciliumDatapath } from '../../cluster/firewall/datapath.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { mtuFits } from '../../cluster/values/mtu-checks.ts'
import { valuesAsked } from '../../cluster/values/ports.ts'
import { ciliumValues } from '../../cluster/values/values.ts'
import { isBlocking } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Edit, Rule } from '../../model/rules/rule.ts'
import {
  foreignRules,
  independent,
  oneBackend,
  oneIptablesBackend,
  restorable,
  rulesOfIptablesOnly,
} from './netfilter-checks.ts'
import { allowsPods, firewallOpen, notReloaded } from './network-checks.ts'
import { acceptsPods, nodesAcceptPods, nodesAcceptRoutedPods } from './pods-accepted.ts'

const appending = (table: string, rule: string): Edit => ({
  'a1.netfilter.rulesets.ip-nft': (text: string) =>
    text.replace(new RegExp(`^\\*${table}$[^]*?^(?=COMMIT)`, 'm'), `$&-A ${rule}\n`),
})

export const rulesRestorable: Rule = {
  checks: [restorable, oneBackend],
  about: ['switches-pods', 'removes-rules', 'removes-leftovers'],
  step: 'rule-sets',
  reads: ['netfilter', 'host'],
  find: (now) => [...rulesOfIptablesOnly(now), ...oneIptablesBackend(now)],
  reason:
    "iptables can't print a rule that `nft` has added to its tables, so `ip saddr @blocked drop` would be restored as `drop`. Rules in its nft and legacy backends both apply, but each program sees only one.",
  remedy: 'Move such rules into an nftables table of their own.',
  restsOn: { own: 'the guards and the rollback, which restore these tables' },
  examples: [{ fires: { 'a1.netfilter.nativeRules': ['ip saddr @blocked drop'] }, remedy: 'undo' }],
}

export const firewallStaysClosed: Rule = {
  checks: [kept, passing, tunnelNew, independent],
  accepts: {
    'CLIENT -> open:SERVER:PORT/PROTOCOL': '[this closed port opens](../firewalls.md#accept-that-it-opens)',
    'firewall-rule:RULE':
      "this rule [stops working](../firewalls.md#rules-that-stop-working) or begins to drop pods' packets, on every node that has it, or that `migrate` [can't judge it](limits.md#firewalls)",
  },
  about: ['switches-pods'],
  step: 'rule-sets',
  reads: ['unit', 'k3s', 'host', 'network', 'netfilter', 'firewall', 'kube'],
  find: (now, { inventory, facts }) => [
    ...foreignRules(now, inventory.cilium.move),
    // Without the nodes' interfaces there are no values, and another rule blocks.
    ...(mtuFits(facts, inventory).some(isBlocking)
      ? []
      : firewallKept(now, inventory, 'flannel', ciliumValues(inventory, facts, 'enforcing'))),
  ],
  reason:
    "Cilium's pods have other interfaces, its tunnel has another port, and it accepts its pods' packets at the top of FORWARD. So [a rule of yours can stop working](../firewalls.md), or begin to drop their packets. With WireGuard or host-gw, a new tunnel's port must be closed to strangers too.",
  remedy: 'Run the commands that the finding shows.',
  restsOn: { report: 'k3s#7203', source: 'Cilium v1.19.6, pkg/datapath/iptables/iptables.go' },
  examples: [
    {
      fires: appending('filter', 'INPUT -i cni0 -p tcp -m tcp --dport 22 -j LOG'),
      remedy: appending('filter', 'INPUT -i lxc+ -p tcp -m tcp --dport 22 -j LOG'),
    },
    { in: 'prepared', fires: appending('filter', 'INPUT -p udp -m udp --dport 8472 -j DROP'), remedy: 'undo' },
  ],
}

/** No pod calls the ports of a Cilium that the run has started, so none can lose them. */
function withoutCiliumsPorts(facts: Facts, { cilium }: Inventory): Facts {
  if (facts.kube.cilium.daemonSet === null) return facts
  const pods = facts.kube.pods.filter(({ labels }) => labels['app.kubernetes.io/part-of'] !== 'cilium')
  const { listeners } = ciliumDatapath(valuesAsked(cilium), [])
  const isOthers = ({ port }: { port: number }) => !listeners.some((one) => one.port === port)
  const nodes = Object.values(facts.nodes).map(({ network, ...node }) => {
    const tcpListeners = network.tcpListeners?.filter(isOthers)
    return [node.name, { ...node, network: { ...network, ...(tcpListeners && { tcpListeners }) } }]
  })
  return { ...facts, kube: { ...facts.kube, pods }, nodes: Object.fromEntries(nodes) }
}

export const podsReachNodes: Rule = {
  checks: [acceptsPods, allowsPods, notReloaded],
  accepts: {
    '* -> nodes:PORT/PROTOCOL': 'pods lose that port of the nodes',
    'firewall-rule:RULE': 'this rule refuses pods at ports that `migrate` could not list',
  },
  about: ['switches-pods'],
  step: 'network-open',
  reads: ['unit', 'k3s', 'host', 'network', 'netfilter', 'firewall', 'kube'],
  find(found, { inventory, facts }) {
    const now = withoutCiliumsPorts(found, inventory)
    return [
      ...firewallOpen(now, inventory),
      ...nodesAcceptPods(now, inventory),
      ...(backendOf(now) === 'host-gw' ? nodesAcceptRoutedPods(now, inventory.cilium.move, facts) : []),
    ]
  },
  reason:
    "kube-router accepts a pod at every port of its node, ahead of your rules. Under Cilium your rules decide, and one that names flannel's bridge or range may not match its pods.",
  remedy: "Allow Cilium's pod range at those ports, with the commands that the finding shows.",
  restsOn: { report: 'k3s#7203' },
  examples: [
    {
      fires: {
        'a1.network.tcpListeners': [{ address: '*', port: 9100 }],
        ...appending('filter', 'INPUT -p tcp -m tcp --dport 9100 -j DROP'),
      },
      remedy: {
        'a1.netfilter.rulesets.ip-nft': (text: string) =>
          text.replace(/^.* --dport 9100 /m, '-A INPUT -s 10.42.0.0/16 -p tcp -m tcp --dport 9100 -j ACCEPT\n$&'),
      },
    },
  ],
}
