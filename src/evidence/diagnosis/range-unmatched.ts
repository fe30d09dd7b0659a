import { remedyFor } from '../../cluster/policies/running.ts'
import type { Cause } from './diagnosis.ts'

export const rangeUnmatched: Cause = {
  id: 'range-unmatched',
  title: "Cilium drops what a NetworkPolicy's ipBlock allows",
  what: "The ipBlock has the address of a pod or a node, and Cilium does not match it. Only with the Helm value policyCIDRMatchMode does Cilium match pods and nodes by their addresses. Even then, an except that has one address of a pod's own node refuses that whole node.",
  move: 'unknown',
  explains: ({ droppedRanges }) => droppedRanges !== undefined,
  disproof: '`migrate policies` names no difference of these policies',
  advice(explained, { facts }) {
    const policies = [...new Set(explained.flatMap(({ droppedRanges = [] }) => droppedRanges))]
    return [{ text: `To let ${policies.join(', ')} allow that, ${remedyFor(facts, policies)}.` }]
  },
  source: 'docs/policies.md#ipblock',
}
