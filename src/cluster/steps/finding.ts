import type { Finding, Target } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../facts/facts.ts'

/** Makes the findings of one check, for one node or for the whole cluster. */
export function about(title: string, target?: Target) {
  const found = (level: Finding['level'], detail: string, rest: Partial<Finding> = {}): Finding => ({
    level,
    title,
    ...(target === undefined ? {} : { target }),
    detail,
    ...rest,
  })
  return {
    fine: (detail: string) => found('fine', detail),
    warns: (detail: string, fix: string) => found('warns', detail, { fix }),
    blocks: (detail: string, fix: string) => found('blocks', detail, { fix }),
    /** The check had no answer, and the worst answer would block. */
    unknown: (detail: string, fix: string) => found('unknown', detail, { fix }),
    /** The check had no answer, and the worst answer would only warn. */
    unsure: (detail: string, fix: string) => found('unknown', detail, { fix, atWorst: 'warns' }),
  }
}
export type About = ReturnType<typeof about>

/**
 * What to do when saved facts (`--facts FILE`) lack what a check needs: an older version saved them, or another
 * runbook.
 */
export const readAgain = 'plan again without --facts, so that the cluster is read again'

/** Families that only pre-flight reads. */
type PreflightFamily = 'kernel' | 'firewall' | 'upkeep'

/** Judges one family of facts on each node. A node without these facts gets the finding "unknown". */
export function onEachNode<F extends PreflightFamily>(
  facts: Facts,
  family: F,
  title: string,
  judge: (of: Required<NodeFacts>[F], here: About, node: NodeFacts) => Finding | readonly Finding[] | null,
): Finding[] {
  return Object.values(facts.nodes).flatMap((node) => {
    const here = about(title, node.name)
    const read = (node as Partial<Required<NodeFacts>>)[family]
    if (read === undefined) return [here.unknown(`the saved facts of ${node.name} lack "${family}"`, readAgain)]
    return judge(read, here, node) ?? []
  })
}

/** The findings, or one that says "fine" when there are none. */
export const orFine = (findings: readonly Finding[], title: string, detail: string): Finding[] =>
  findings.length > 0 ? [...findings] : [about(title).fine(detail)]

/** "a, b, c and 4 more" */
export const firstFew = (items: readonly string[], most = 5): string =>
  `${items.slice(0, most).join(', ')}${items.length > most ? ` and ${items.length - most} more` : ''}`
