import { z } from 'zod'
import type { OwnerName } from '../changes/cleanup/owners.ts'
import { purgeOf } from '../changes/cleanup/purge.ts'
import { sum } from '../evidence/statistics/blocks.ts'
import { countSchema } from '../evidence/statistics/intervals.ts'
import type { Facts } from '../model/facts/facts.ts'
import { recordedCells } from './matrix-cells.ts'

/** Connectivity and rules of the whole cluster, in numbers. */
const countsSchema = z.object({
  /** Pairs of pods that were tried, and how many of them could connect. null: none was tried. */
  pairs: z.object({ tried: countSchema, worked: countSchema }).nullable(),
  /** Packets that kube-router's REJECT rules counted since its last sync. null: not read. */
  rejected: countSchema.nullable(),
  /** Chains of kube-router and of flannel, and their rules in other chains. */
  kubeRouter: countSchema,
  flannel: countSchema,
  /** kube-router's ipsets. */
  ipsets: countSchema,
})
export type EvidenceCounts = z.infer<typeof countsSchema>

export function countEvidence(facts: Facts): EvidenceCounts {
  const nodes = Object.values(facts.nodes)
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
export const evidenceComparisonSchema = z.object({
  before: countsSchema,
  now: countsSchema,
  /**
   * lost: worked before, not now. opened: works now, not before. notComparable: not tried, or no result, before or now, or meant
   * to fail.
   */
  pairs: z.object({ lost: countSchema, opened: countSchema, notComparable: countSchema }),
})
export type EvidenceComparison = z.infer<typeof evidenceComparisonSchema>

export function compareEvidence(before: Facts, now: Facts): EvidenceComparison {
  const cells = recordedCells(before, now)
  const changed = cells.filter(({ change }) => change !== 'none')
  const { lost = [], opened = [] } = Object.groupBy(changed, ({ after }) =>
    after?.look === 'works' ? 'opened' : 'lost',
  )
  const unknown = cells.filter(
    (cell) => cell.note !== '' || [cell.before, cell.after].some((seen) => !seen || seen.look === 'unknown'),
  )
  return {
    before: countEvidence(before),
    now: countEvidence(now),
    pairs: { lost: lost.length, opened: opened.length, notComparable: unknown.length },
  }
}
