import { switchesFlannelOff } from '../../cluster/flannel/flags.ts'
import { serversOf } from '../../cluster/k3s/flag-checks.ts'
import { rulesetNames } from '../../cluster/netfilter/facts.ts'
import type { RuleFinder } from '../../cluster/netfilter/removal.ts'
import { parse, targetOf } from '../../cluster/netfilter/ruleset.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'

/** Agents get these flags from the servers. If servers differ, the feature is not off. */
function isOff(facts: Facts, switchesOff: (server: NodeFacts) => boolean): boolean {
  const servers = serversOf(facts)
  return servers.length > 0 && servers.every(switchesOff)
}

/** Whether a pod of a separate installation runs, beside what K3s brings. */
const runs = ({ kube }: Facts, name: RegExp): boolean =>
  kube.pods.some((pod) => pod.phase === 'Running' && name.test(pod.name))

export const flannelIsOff = (facts: Facts): boolean =>
  isOff(facts, switchesFlannelOff) && !runs(facts, /^kube-flannel-/)

export const policyControllerIsOff = (facts: Facts): boolean =>
  isOff(facts, ({ k3s }) => k3s.flags['disable-network-policy']?.value === 'true') && !runs(facts, /^kube-router-/)

/** A CNI other than flannel and Cilium. The addresses of its pods are not known here. */
export const hasOtherCni = (facts: Facts): boolean =>
  runs(facts, /^(calico-node|canal|weave-net|antrea-agent|kube-ovn-cni|cni-plugin)-/)

/** The ranges of K3s' cluster-cidr. */
export const clusterCidrs = ({ nodes }: Facts): string[] => {
  const value = Object.values(nodes)
    .map(({ k3s }) => k3s.flags['cluster-cidr']?.value)
    .find((one) => one !== undefined)
  return (value ?? '10.42.0.0/16').split(',').map((cidr) => cidr.trim())
}

export const isIn = (address: string, cidrs: readonly string[]): boolean =>
  cidrs.some((cidr) => isInCidr(address, cidr))

/** Counts the rules of one program in each rule set: in its chains, jumps to them, and its rules in other chains. */
export function ownedRules(node: NodeFacts, finder: RuleFinder) {
  return rulesetNames.flatMap((ruleset) => {
    const text = node.netfilter.rulesets[ruleset]
    if (!text) return []
    const parsed = parse(text, `${node.name}: ${ruleset}`)
    const claims = finder(parsed)
    const rules = parsed
      .map((table) => {
        const own = claims.filter((claim) => claim.table === table.name)
        const chains = new Set(own.flatMap((claim) => claim.chains))
        const others = new Set(own.flatMap((claim) => claim.rules.map(({ text: rule }) => rule)))
        return table.rules.filter(
          (rule) => chains.has(rule.chain) || chains.has(targetOf(rule) ?? '') || others.has(rule.text),
        ).length
      })
      .reduce((sum, count) => sum + count, 0)
    return rules === 0 ? [] : [{ ruleset, rules, chains: claims.flatMap((claim) => claim.chains) }]
  })
}

export const sumOf = (counts: readonly { rules: number }[]): number => counts.reduce((sum, { rules }) => sum + rules, 0)

/** The nodes that have rules of one program, and how many. */
export function nodesWithRules({ nodes }: Facts, finder: RuleFinder): { node: NodeFacts; rules: number }[] {
  return Object.values(nodes)
    .map((node) => ({ node, rules: sumOf(ownedRules(node, finder)) }))
    .filter(({ rules }) => rules > 0)
}

/** `s1: 12, s2: 9` */
export const rulesByNode = (found: readonly { node: NodeFacts; rules: number }[]): string =>
  found.map(({ node, rules }) => `${node.name}: ${rules}`).join(', ')
