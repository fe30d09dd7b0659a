/** Whether the connections that have the address of flannel's tunnel survive the switch. Pure. */
import { findsTunnelByLongestRange } from '../../cluster/cilium/release-table.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { familiesOf, senderAddress } from '../../cluster/policies/node-addresses.ts'
import { placedRules } from '../../cluster/policies/ranges.ts'
import { blocksIn, type Policy } from '../../cluster/policies/verdict.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew } from '../../model/steps/finding.ts'

interface Sender {
  name: string
  podCidr: string
  address: string
}

const sendersOf = (facts: Facts): Sender[] =>
  familiesOf(facts).flatMap((family) =>
    family.kube.nodes.flatMap((node) =>
      node.podCidr ? { name: node.name, podCidr: node.podCidr, address: senderAddress(family, node) } : [],
    ),
  )

/** The nodes whose address on flannel lies in a range of this policy that is narrower than their pod range. */
function nodesHiddenBy(policy: Policy, senders: readonly Sender[]): string[] {
  const blocks = placedRules(policy).flatMap(({ rule }) => blocksIn(rule))
  const ranges = blocks.flatMap(({ cidr, except }) => [cidr, ...except])
  const hidden = senders.filter(({ podCidr, address }) =>
    ranges.some((range) => isInCidr(address, range) && !isInCidr(podCidr, range)),
  )
  return [...new Set(hidden.map(({ name }) => name))]
}

const admitting = (cidr: string) => ({
  name: 'from-node',
  spec: {
    podSelector: () => ({ matchLabels: { app: 'webhook' }, matchExpressions: [] }),
    policyTypes: ['Ingress'],
    ingress: [{ from: [{ podSelector: null, namespaceSelector: null, ipBlock: { cidr, except: [] } }], ports: [] }],
    egress: [],
  },
})

export const nodeConnectionsKept: Rule = {
  checks: [about('node-connections-kept', "the nodes' open connections to pods on other nodes survive the switch")],
  accepts: {
    'node-connections-hang:NAMESPACE/NAME':
      'the open connections from a node that this NetworkPolicy names to pods on other nodes hang at the switch',
  },
  about: ['switches-pods'],
  step: 'handover-fits',
  reads: ['kube', 'unit', 'k3s'],
  when: ({ allEffects, inventory }) =>
    allEffects.has('adopts-pods') && findsTunnelByLongestRange(inventory.cilium.version),
  find(now, _run, here) {
    if (now.kube.nodes.length < 2 || backendOf(now) === 'host-gw')
      return here.fine('no node calls pods through a tunnel')
    const senders = sendersOf(now)
    const harms = now.kube.policies.flatMap((policy) => {
      const [name, nodes] = [`${policy.namespace}/${policy.name}`, nodesHiddenBy(policy, senders)]
      if (nodes.length === 0) return []
      return here.harms(
        [`node-connections-hang:${name}`],
        `the NetworkPolicy ${name} has a narrow ipBlock with flannel's address of ${firstFew(nodes)}. So at the switch, open connections from there to all pods on other nodes hang, also those that came through a NodePort or a load balancer. New connections work`,
        "if that is safe, widen the range to the node's whole pod range, which includes its pods. Otherwise, move when those clients may reconnect",
      )
    })
    return harms.length > 0 ? harms : here.fine("no ipBlock singles out a node's address on flannel")
  },
  reason:
    "A connection that a node has opened or forwarded on flannel keeps the first address of that node's pod range. Cilium finds the tunnel for the answers by the narrowest range that has this address, and a policy's range has no tunnel. That holds on every node, whichever pods the policy selects.",
  remedy: "Widen the range to the node's whole pod range, or move when those clients may reconnect.",
  restsOn: { seen: 'K3s 1.37.4 and Cilium 1.20.6, with an ipBlock for 10.42.1.0/32', source: 'Cilium 9c92134e6fd' },
  examples: [
    {
      fires: { 'kube.policies+': admitting('10.42.1.0/31') },
      remedy: { 'kube.policies': (all: Policy[]) => all.slice(0, -1), 'kube.policies+': admitting('10.42.1.0/24') },
      silent: { 'inventory.cilium.version': '1.17.18' },
    },
  ],
}
