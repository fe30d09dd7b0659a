/** Which iptables rules and ipsets are kube-router's. */
import type { IpSet } from './ipset.ts'
import type { RuleFinder } from './removal.ts'
import { chainNames, type Rule, tableOf, targetOf, wordsOf } from './ruleset.ts'

/*
 * kube-router runs inside K3s, and uses only the table filter and ipsets. It syncs every 5 minutes, and after each change
 * of a policy, a namespace or a pod. A sync gives its chains new names, so counters begin at zero. Before 2.12.1, it also
 * writes the whole table back: rules that others add meanwhile are lost (35 of 453, measured on K3s 1.21), and rules that
 * they delete can return. The jumps to its chains can stand twice.
 *
 * Its comments differ between releases. So its rules are read by chains, addresses and jumps: here, in the nodes' program
 * (handover/kube_router_rules.go), and in reject-counters.awk, which `watch` runs in a pod that has only a shell.
 *
 * Its marks 0x10000 and 0x20000 are bits of an identity for Cilium, so both on one pod break it (cilium#18373).
 * Switched off, it removes nothing (k3s#7244). Source: k3s-io/kube-router v2.6.3-k3s1 and v2.12.1-k3s1, pkg/controllers/netpol/.
 */

/** Exact names only: others may have chains whose names begin alike. */
const kubeRouterChain =
  /^KUBE-(ROUTER-(INPUT|FORWARD|OUTPUT)|NWPLCY-(DEFAULT|COMMON|TAIL|[A-Z2-7]{16})|POD-FW-[A-Z2-7]{16})$/

/**
 * The ACCEPT rules that kube-router had in the built-in chains up to 2.6.3, in the wording before and after k3s#7251. Nothing but
 * the comment tells them from an owner's rule for the same mark, which must stay.
 */
const explicitAccepts = new Set(
  ['', 'KUBE-ROUTER ']
    .map((name) => `${name}rule to explicitly ACCEPT traffic that comply to network policies`)
    .map((text) => [
      ['-m', 'comment', '--comment', text],
      ['-m', 'mark', '--mark', '0x20000/0x20000'],
    ])
    .flatMap((matches) => [matches, matches.toReversed()])
    .map((matches) => JSON.stringify([...matches.flat(), '-j', 'ACCEPT'])),
)

const isExplicitAccept = (rule: Rule) =>
  ['INPUT', 'FORWARD', 'OUTPUT'].includes(rule.chain) && explicitAccepts.has(JSON.stringify(wordsOf(rule)))

export const kubeRouterRules: RuleFinder = (ruleset) => {
  const filter = tableOf(ruleset, 'filter')
  const chains = chainNames(filter, (name) => kubeRouterChain.test(name))
  return [{ table: 'filter', chains, rules: filter.rules.filter(isExplicitAccept) }]
}

const isJump = (rule: Rule) => rule.chain === 'FORWARD' && targetOf(rule) === 'KUBE-ROUTER-FORWARD'

export const kubeRouterJump: RuleFinder = (ruleset) => [
  { table: 'filter', chains: [], rules: tableOf(ruleset, 'filter').rules.filter(isJump) },
]

/** It adds its jump to FORWARD when it starts. Switched off, it leaves that behind. */
export const hasKubeRouterJump = (rules: string): boolean =>
  /^(\[\d+:\d+\] )?-A FORWARD .*-j KUBE-ROUTER-FORWARD$/m.test(rules)

/** Only a sync fills that chain, apart from our own RETURN. Up to 2.6.3, a sync on a node without pods writes only the ACCEPT. */
export const hasKubeRouterSynced = (rules: string): boolean =>
  /^(\[\d+:\d+\] )?-A (KUBE-ROUTER-FORWARD (?!.*-j RETURN$)|FORWARD .*--mark 0x20000\/0x20000 .*-j ACCEPT$)/m.test(
    rules,
  )

/** kube-router's ipsets, by their exact names: for IPv4 and IPv6, and temporary ones. */
export const isKubeRouterSet = (set: IpSet): boolean =>
  /^((inet6:)?KUBE-(SRC|DST)-|TMP-)[A-Z2-7]{16}$/.test(set.name) && ['hash:ip', 'hash:net'].includes(set.type)
