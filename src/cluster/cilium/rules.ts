/** Which iptables rules and ipsets are Cilium's. */
import type { IpSet } from '../netfilter/ipset.ts'
import type { RuleFinder } from '../netfilter/removal.ts'
import { chainNames } from '../netfilter/ruleset.ts'

/** `OLD_` chains exist while the agent replaces its chains. */
const ciliumChain = /^(OLD_)?CILIUM_(INPUT|OUTPUT|FORWARD|(OUTPUT|PRE)_raw|(OUTPUT|PRE|POST)_nat|(PRE|POST)_mangle)$/

export const ciliumRules: RuleFinder = (ruleset) =>
  ruleset.map((table) => ({
    table: table.name,
    chains: chainNames(table, (name) => ciliumChain.test(name)),
    rules: [],
  }))

/** Cilium's ipsets, which have the nodes' addresses. */
export const isCiliumSet = (set: IpSet): boolean =>
  /^cilium_node_set_v[46](_tmp)?$/.test(set.name) && set.type.startsWith('hash:')
