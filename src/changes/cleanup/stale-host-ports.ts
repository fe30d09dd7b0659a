import { rulesetNames } from '../../cluster/netfilter/facts.ts'
import { type Rule as IptablesRule, optionOf, parse } from '../../cluster/netfilter/ruleset.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { anyNetwork, staleHostPortRules } from './owners.ts'

const portsOf = (rule: IptablesRule): number[] =>
  (optionOf(rule, '--dports') ?? optionOf(rule, '--dport'))?.split(',').map(Number).filter(Number.isInteger) ?? []

/**
 * Host port rules of deleted pods, and their ports. null: it is not known which pods exist. Rules and pods are not read at
 * the same moment, so ports of pods that are starting or have just ended are left out.
 */
export function staleOf({ kube }: Facts, node: NodeFacts): { entries: number; ports: number[] } | null {
  if (node.sandboxes === null) return null
  const sandboxes = new Set(node.sandboxes.map(({ id }) => id))
  const passing = kube.pods.filter((pod) => pod.node === node.name && pod.phase !== 'Running')
  const unsettled = new Set(passing.flatMap(({ hostPorts }) => hostPorts))
  const rules = rulesetNames
    .flatMap((name) => {
      const text = node.netfilter.rulesets[name]
      return text
        ? staleHostPortRules((id) => !sandboxes.has(id), anyNetwork)(parse(text, `${node.name}: ${name}`))
        : []
    })
    .flatMap((claim) => claim.rules)
    .filter((rule) => !portsOf(rule).some((port) => unsettled.has(port)))
  return { entries: rules.length, ports: [...new Set(rules.flatMap(portsOf))].sort((a, b) => a - b) }
}
