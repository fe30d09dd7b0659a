import type { OwnerName } from '../cluster/cleanup/owners.ts'
import { purgeOf } from '../cluster/cleanup/purge.ts'
import type { Facts } from '../cluster/facts/facts.ts'
import { compareReachability } from '../cluster/probes/connectivity.ts'

/** Connectivity and rules of the whole cluster, in numbers. */
export interface EvidenceCounts {
  /** Pairs of pods that were tried, and how many of them could connect. null: none was tried. */
  pairs: { tried: number; worked: number } | null
  /** Packets that kube-router's REJECT rules counted since its last sync. null: not read. */
  rejected: number | null
  /** Chains of kube-router and of flannel, and their rules in other chains. */
  kubeRouter: number
  flannel: number
  /** kube-router's ipsets. */
  ipsets: number
}

export function countEvidence(facts: Facts): EvidenceCounts {
  const nodes = Object.values(facts.nodes)
  const sum = (numbers: readonly number[]) => numbers.reduce((total, one) => total + one, 0)
  const inRulesets = (owner: OwnerName) =>
    sum(
      nodes
        .flatMap((node) => Object.values(purgeOf(node, owner)?.rulesets ?? {}))
        .flatMap((removal) => Object.values(removal ?? {}))
        .map(({ chains, rules }) => chains.length + rules.length),
    )
  const rejected = nodes.flatMap(({ netfilter }) => (netfilter.rejected === undefined ? [] : [netfilter.rejected]))
  const tried = facts.reachability
  return {
    pairs: tried && { tried: tried.length, worked: tried.filter(({ outcome }) => outcome === 'ok').length },
    rejected: rejected.length === 0 ? null : sum(rejected),
    kubeRouter: inRulesets('kube-router'),
    flannel: inRulesets('flannel'),
    ipsets: sum(nodes.map((node) => purgeOf(node, 'kube-router')?.ipsets.length ?? 0)),
  }
}

/** The evidence before and now, and how the pairs of pods changed. */
export interface EvidenceComparison {
  before: EvidenceCounts
  now: EvidenceCounts
  /**
   * lost: worked before, not now. opened: works now, not before. notComparable: not tried, or no result, before or now.
   */
  pairs: { lost: number; opened: number; notComparable: number }
}

export function compareEvidence(before: Facts, now: Facts): EvidenceComparison {
  const verdicts = compareReachability(before.reachability ?? [], now.reachability ?? []).map(({ verdict }) => verdict)
  const of = (wanted: (typeof verdicts)[number]) => verdicts.filter((verdict) => verdict === wanted).length
  return {
    before: countEvidence(before),
    now: countEvidence(now),
    pairs: { lost: of('worse'), opened: of('better'), notComparable: of('unknown') },
  }
}
