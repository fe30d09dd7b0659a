/** The last check before flannel goes. The rules about the commit and its restarts are judged after it, just before the commit. */

import { agentsHealthy } from '../../cluster/cilium/agent-checks.ts'
import { firewallsNotBypassed } from '../../cluster/cilium/old-iptables.ts'
import { inventoryComplete } from '../../cluster/k3s/checks.ts'
import { clusterHealthy } from '../../cluster/k3s/cluster-health.ts'
import { atStart, judge } from '../../model/rules/judge.ts'
import type { StepTable } from '../../model/steps/declare.ts'
import { minutes } from '../../model/steps/step.ts'
import { commitChangesNothing, stillUsesFlannelInTrial } from '../in-place/commit-changes.ts'
import { allOnCilium, keepersWork } from '../in-place/proof.ts'
import { nodesAcceptPods } from './pods-accepted.ts'

export const commitChecks = {
  'trial-holds': ({ inventory, facts: planned }) => ({
    kind: 'gate',
    title: 'The cluster is still on Cilium, and healthy',
    why: 'The trial of Cilium may have lasted for days.',
    isPrecondition: true,
    reads: ['unit', 'k3s', 'host', 'network', 'kube', 'etcd', 'netfilter', 'firewall', 'handover'],
    check(now) {
      const facts = { ...now, ...(planned.flows && { flows: planned.flows }) }
      // On the other nodes, the owner's rules judge the pods already.
      const nodes = Object.fromEntries(Object.entries(facts.nodes).filter(([, node]) => stillUsesFlannelInTrial(node)))
      return [
        ...inventoryComplete(facts, inventory),
        ...clusterHealthy(facts),
        ...agentsHealthy(facts, inventory.cilium.tunnelPort),
        ...keepersWork(facts),
        allOnCilium(facts),
        ...firewallsNotBypassed(facts, 'warns'),
        ...(Object.keys(nodes).length > 0 ? nodesAcceptPods({ ...facts, nodes }, inventory) : []),
        // The commit's question shows its warnings.
        ...judge([commitChangesNothing], now, atStart({ inventory, facts: planned }, ['ends-trial'])),
      ]
    },
    timeoutMs: minutes(5),
  }),
} satisfies StepTable
