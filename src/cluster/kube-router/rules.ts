/** Which iptables rules and ipsets are kube-router's. */
import type { IpSet } from '../netfilter/ipset.ts'
import type { RuleFinder } from '../netfilter/removal.ts'
import { chainNames, type Rule, rulesOf, tablesOf, targetOf, wordsOf } from '../netfilter/ruleset.ts'

/** Exact names only: others may have chains whose names begin alike. docs/facts/kube-router.md#chains */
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

/** kube-router's ipsets, by their exact names: for IPv4 and IPv6, and temporary ones. docs/facts/kube-router.md#names */
export const isKubeRouterSet = (set: IpSet): boolean =>
  /^((inet6:)?KUBE-(SRC|DST)-|TMP-)[A-Z2-7]{16}$/.test(set.name) && ['hash:ip', 'hash:net'].includes(set.type)
