/** Which iptables rules are flannel's. */
import { isInCidr } from '../../model/facts/cidr.ts'
import type { OwnRules, RuleFinder } from '../netfilter/removal.ts'
import { chainNames, type Rule, type Ruleset, tableOf, wordsOf } from '../netfilter/ruleset.ts'

// flannel puts missing rules back every 50 to 60 s. Source: flannel 0.27.4 pkg/trafficmngr/iptables/iptables.go.

const flannelChains: Readonly<Record<string, string>> = { filter: 'FLANNEL-FWD', nat: 'FLANNEL-POSTRTG' }

/**
 * flannel's chains, and the single rules of its older versions.
 * @param clusterCidr K3s' cluster-cidr. A dual-stack cluster has two, with a comma.
 */
export const flannelRules =
  (clusterCidr: string): RuleFinder =>
  (ruleset) => [
    ...ruleset.map((table) => ({
      table: table.name,
      chains: chainNames(table, (name) => name === flannelChains[table.name]),
      rules: [],
    })),
    ...clusterCidr.split(',').flatMap((cidr) => oldFlannelRules(ruleset, cidr.trim())),
  ]

/**
 * Rules of flannel versions without chains of their own, found by their exact form. A FORWARD rule without a comment could be anyone's.
 * It counts as flannel's only if all four POSTROUTING rules exist too.
 */
function oldFlannelRules(ruleset: Ruleset, cluster: string): OwnRules[] {
  const multicast = cluster.includes(':') ? 'ff00::/8' : '224.0.0.0/4'
  const masquerade = [
    `-s ${cluster} -d ${cluster} -j RETURN`,
    `-s ${cluster} ! -d ${multicast} -j MASQUERADE`,
    `! -s ${cluster} -d ${cluster} -j MASQUERADE`,
  ]
  const forward = [`-s ${cluster} -j ACCEPT`, `-d ${cluster} -j ACCEPT`]
  const rulesIn = (table: string, chain: string) => tableOf(ruleset, table).rules.filter((rule) => rule.chain === chain)
  const nat = rulesIn('nat', 'POSTROUTING').filter(
    (rule) => masquerade.includes(withoutComment(rule, 'flanneld masq').text) || isPodReturn(rule, cluster),
  )
  const isComplete =
    nat.some((rule) => isPodReturn(rule, cluster)) &&
    masquerade.every((form) => nat.some((rule) => withoutComment(rule, 'flanneld masq').text === form))
  const isOwn = (comment: string) => (rule: Rule) => isComplete || withoutComment(rule, comment).hadComment
  const filter = rulesIn('filter', 'FORWARD').filter((rule) =>
    forward.includes(withoutComment(rule, 'flanneld forward').text),
  )
  return [
    { table: 'filter', chains: [], rules: filter.filter(isOwn('flanneld forward')) },
    { table: 'nat', chains: [], rules: nat.filter(isOwn('flanneld masq')) },
  ]
}

/** A rule without flannel's own comment, and without the option that only some versions add. */
function withoutComment(rule: Rule, comment: string): { text: string; hadComment: boolean } {
  const all = wordsOf(rule)
  const at = all.findIndex((word, index) => word === '--comment' && all[index + 1] === comment)
  const words = at < 0 ? all : all.toSpliced(at - 2, 4)
  return { text: words.filter((word) => word !== '--random-fully').join(' '), hadComment: at >= 0 }
}

/** `! -s CLUSTER -d PODS -j RETURN`, where PODS is this node's own pod range. */
function isPodReturn(rule: Rule, cluster: string): boolean {
  const words = withoutComment(rule, 'flanneld masq').text.split(' ')
  const pods = words[4] ?? ''
  return words.join(' ') === `! -s ${cluster} -d ${pods} -j RETURN` && isInCidr(pods, cluster)
}
