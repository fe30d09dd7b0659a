/** Which iptables rules and ipsets are kube-router's. */
import type { IpSet } from './ipset.ts'
import type { RuleFinder } from './removal.ts'
import { chainNames, type Rule, rulesOf, tablesOf, targetOf, wordsOf } from './ruleset.ts'

/*
 * kube-router (2.6.3 since K3s 1.34.10) runs inside K3s, and uses only the table filter and ipsets. It syncs every 5
 * minutes, and after each change of a policy, a namespace or a pod. A sync gives its chains new names, and writes the
 * whole table back. So counters begin at zero, rules that others add meanwhile are lost (35 of 453, measured on K3s
 * 1.21), and rules that they delete can return. The jumps to its chains can stand twice.
 *
 * Its marks 0x10000 and 0x20000 are bits of an identity for Cilium, so both on one pod break it (cilium#18373).
 * Switched off, it removes nothing (k3s#7244). Source: k3s-io/kube-router v2.6.3-k3s1 pkg/controllers/netpol/.
 */

/** Exact names only: others may have chains whose names begin alike. */
const kubeRouterChain =
  /^KUBE-(ROUTER-(INPUT|FORWARD|OUTPUT)|NWPLCY-(DEFAULT|COMMON|TAIL|[A-Z2-7]{16})|POD-FW-[A-Z2-7]{16})$/

/** kube-router's ACCEPT rules in the built-in chains, word for word, in the wording before and after k3s#7251. */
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

export const kubeRouterRules: RuleFinder = (ruleset) =>
  tablesOf(ruleset)
    .filter((table) => table.name === 'filter')
    .map((table) => ({
      table: table.name,
      chains: chainNames(table, (name) => kubeRouterChain.test(name)),
      rules: rulesOf(table).filter(isExplicitAccept),
    }))

export const kubeRouterJump: RuleFinder = (ruleset) =>
  tablesOf(ruleset)
    .filter((table) => table.name === 'filter')
    .map((table) => ({
      table: table.name,
      chains: [],
      rules: rulesOf(table).filter((rule) => rule.chain === 'FORWARD' && targetOf(rule) === 'KUBE-ROUTER-FORWARD'),
    }))

/** kube-router's ipsets, by their exact names: for IPv4 and IPv6, and temporary ones. */
export const isKubeRouterSet = (set: IpSet): boolean =>
  /^((inet6:)?KUBE-(SRC|DST)-|TMP-)[A-Z2-7]{16}$/.test(set.name) && ['hash:ip', 'hash:net'].includes(set.type)
