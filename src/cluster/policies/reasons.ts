/** Why kube-router and Cilium differ, and what the owner can do. docs/policies.md#differences */
import { mostListeners } from '../host/network.ts'
import type { Reason } from './compare.ts'

const reasons: Readonly<Record<Reason, { why: string; fix: string }>> = {
  inRange: {
    why: "this Cilium's ipBlocks match no pod, because it lacks policyCIDRMatchMode: pods",
    fix: 'add a podSelector and a namespaceSelector for these pods to the rule',
  },
  newRange: {
    why: 'the pods have other addresses under Cilium than its ipBlock expects',
    fix: "name these pods by a podSelector and a namespaceSelector, and except Cilium's pod range from the rule's ipBlocks",
  },
  otherFamily: {
    why: 'under Cilium, an ipBlock that has one address of a pod allows both IPv4 and IPv6',
    fix: "if the pods may use both, add the other family's range to the rule",
  },
  toNodes: {
    why: 'this Cilium does not match nodes by that ipBlock',
    fix: "add an ipBlock for each node's InternalIP to the rule. That needs policyCIDRMatchMode: nodes",
  },
  fromNodes: {
    why: 'this Cilium does not match nodes by that ipBlock',
    fix: "add an ipBlock for each node's pod gateway to the rule, or without a tunnel for its InternalIP. That needs policyCIDRMatchMode: nodes",
  },
  sender: {
    why: 'under Cilium, a node calls the pods of other nodes from its pod gateway, such as 10.42.1.1, or without a tunnel from its InternalIP',
    fix: "let the rule's ipBlocks have both the former and the new address of each node, or neither. With a new pod range, only all of that range is sure to have the new address",
  },
  exceptsNode: {
    why: "under Cilium, an except that has one address of a pod's own node, such as the pod gateway, refuses that whole node",
    fix: 'add an ipBlock without an except for each of these addresses to the rule',
  },
  wholeNode: {
    why: "under Cilium, an ipBlock that has one address of a pod's own node, such as the pod gateway, allows that whole node",
    fix: "if the pods may call these addresses, add them to the rule's ipBlocks. If the rule only means pods, replace its range by namespaceSelector: {}. Or limit the rule to other ports",
  },
  unlisted: {
    why: `Cilium can't tell a node's addresses apart, and migrate can't tell which programs listen at them: that node lacks the program ss, or has ${mostListeners} listeners or more`,
    fix: "install ss (package iproute2 or iproute) on the node with that address. Or let the rule's ipBlocks cover both that address and all nodes, or neither",
  },
  bothWays: {
    why: 'it selects both ends of a connection: kube-router applies each rule in both directions, Cilium does not',
    fix: 'add a rule for the other direction',
  },
  narrowestDecides: {
    why: 'an address that one ipBlock excepts is inside another ipBlock: kube-router refuses that address, Cilium allows it',
    fix: 'write the exception into both ranges',
  },
  unknownPortOpens: {
    why: 'no pod has the port that it names: kube-router opens all ports instead, Cilium opens none',
    fix: 'correct the name of the port',
  },
  sctp: { why: 'Cilium drops SCTP by default', fix: 'set sctp.enabled: true under cilium.values in the inventory' },
  seesLabel: {
    why: 'it selects by a label that Cilium ignores',
    fix: 'give these pods a label of their own, and select that',
  },
  several: {
    why: 'kube-router and Cilium interpret the policy differently in several ways',
    fix: 'simplify the policy',
  },
}

export const whyDifferent = (reason: Reason): { why: string; fix: string } => reasons[reason]
