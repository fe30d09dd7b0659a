/** What the trial does not show of the cluster after the commit (docs/traffic.md#what-the-commit-changes). Pure. */

import { rulesetNames } from '../../cluster/netfilter/facts.ts'
import { isVpnClient } from '../../cluster/pods/turns.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { policiesOf } from '../../cluster/policies/verdict.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { trialRuns } from '../../model/rules/effects.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, orFine } from '../../model/steps/finding.ts'
import { flowName } from '../../traffic/flows/names.ts'
import { networkedPods, subnetNames } from './network-needs.ts'

const check = about('commit-changes', 'what works in the trial works after the commit')

/** node-program/internal/handover/strict.go has the rule that ends this chain early. */
const acceptsPods = (rules: string): boolean =>
  /^-A KUBE-ROUTER-INPUT .* -j KUBE-POD-FW-/m.test(rules) &&
  !/^-A KUBE-ROUTER-INPUT ! -i cni0 .*cni-migrate.* -j RETURN$/m.test(rules)

/** Whether flannel's bridge or kube-router's rules still serve its pods: an earlier release has switched it, or its keeper has failed. */
export function stillUsesFlannelInTrial({ handover, netfilter }: NodeFacts): boolean {
  if (handover?.network !== 'cilium' || handover.committed) return false
  return !handover.isStrict || rulesetNames.some((name) => acceptsPods(netfilter.rulesets[name] ?? ''))
}

const named = (all: readonly string[]): string => firstFew([...new Set(all)])

const pairsOf = (flows: NonNullable<Facts['flows']>['flows']): string =>
  named(flows.map(({ client, server }) => `${client.name} -> ${server.name}`))

const tryFirst =
  "to test that before the commit (flannel's removal), run migrate rollback --to before-switch, and then migrate resume --until trial"

function ofNodesStillUsingFlannel(facts: Facts): Finding[] {
  const pods = networkedPods(facts).filter(({ node }) => {
    const on = facts.nodes[node ?? '']
    return on !== undefined && !on.handover?.isStrict && stillUsesFlannelInTrial(on)
  })
  const workloads = new Set(pods.map(flowNameOf))
  const groups = (facts.flows?.flows ?? []).filter(
    ({ client, server, answered }) => answered && server.kind === 'group' && workloads.has(client.name),
  )
  const clients = pods.filter(isVpnClient)
  const cause = 'an earlier release of migrate began this trial, so'
  return [
    groups.length > 0 &&
      check.harms(
        groups.map(flowName),
        `${cause} these multicast or broadcast flows work now, and will stop at the commit (flannel's removal): ${pairsOf(groups)}`,
        'give these pods hostNetwork',
      ),
    clients.length > 0 &&
      check.harms(
        subnetNames(clients),
        `${cause} these VPN clients still have flannel's subnet. After the commit, a new pod has a /32, which may break them: ${named(clients.map(flowNameOf))}`,
        tryFirst,
      ),
  ].filter((one) => one !== false)
}

/** In the trial such a packet loses its sender's identity on its way through iptables: kube-router uses the same bits of the mark. */
export const ownNodePorts = 'a pod that a policy allows reaches a NodePort or host port of its own node'

function ofIdentityMark({ kube, flows }: Facts): Finding[] {
  const guarded = kube.pods.filter((pod) => policiesOf(kube.policies, pod, 'Ingress').length > 0)
  const servers = new Set(guarded.map(flowNameOf))
  const concerned = (flows?.flows ?? []).filter(
    ({ client, server, via, answered }) =>
      answered && client.kind === 'workload' && via === 'node' && servers.has(server.name),
  )
  if (concerned.length === 0) return []
  return [
    check.warns(
      `${ownNodePorts} only after the commit, not in the trial: ${pairsOf(concerned)}`,
      "to test a flow to a pod's own node in the trial, let the client use the Service's name",
    ),
  ]
}

/** Until the commit, its answer takes the route to its subnet, whose MTU needs fragments. */
export const largePings = "a pod answers a ping from its node that is as large as the node's MTU"

function ofSubnetRoute({ flows }: Facts): Finding[] {
  const concerned = (flows?.flows ?? []).filter(
    ({ client, protocol, answered }) => answered && client.name === 'own-node' && protocol === 'icmp',
  )
  return concerned.length === 0
    ? []
    : [check.notes(`${largePings} only after the commit, not in the trial: ${pairsOf(concerned)}`)]
}

export const commitChangesNothing: Rule = {
  checks: [check],
  accepts: { 'pod-subnet:NAMESPACE/WORKLOAD': 'after the commit, a new pod of that VPN client has a /32' },
  about: ['ends-trial'],
  reads: ['kube', 'handover'],
  when: trialRuns,
  find(now, { facts: { flows } }) {
    const facts = { ...now, ...(flows && { flows }) }
    return orFine(
      [ofNodesStillUsingFlannel, ofIdentityMark, ofSubnetRoute].flatMap((find) => find(facts)),
      check,
      "the commit (flannel's removal) makes no known change to this cluster's pods or recorded flows",
    )
  },
  reason:
    'The trial shows [almost all](../traffic.md#what-the-commit-changes) that the commit changes. A trial that an earlier release began also hides the end of multicast, and the /32 of new pods.',
  remedy: 'Switch back and forward again, so that the trial shows that.',
  restsOn: { seen: 'docs/traffic.md' },
  examples: [
    {
      in: 'trial',
      fires: { 'nodes.*.handover.isStrict': undefined, 'kube.pods.*.vpnClient': true },
      remedy: { 'nodes.*.handover.isStrict': true },
    },
  ],
}
