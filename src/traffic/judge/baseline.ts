/** The paths that answered in the baseline. A run expects them, as `verify` does, so pre-flight tries them. Pure. */

import { z } from 'zod'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { isBroken, judge } from './judge.ts'
import { pathLines } from './path-text.ts'

export const sinceBaselineSchema = z.object({
  /** The keys of those that nobody has closed on purpose since. */
  answered: z.array(z.string()),
  lost: z.array(z.object({ name: z.string(), text: z.string() })),
})

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** Absent: there is none, or the runbook repairs a cluster. */
    baseline?: z.infer<typeof sinceBaselineSchema>
    /** The keys of the paths that have first answered at an earlier check of the run. Never saved with the facts. */
    worked?: string[]
  }
}

/** @param now with `ways` and `entrances`, and no other probe */
export function sinceBaseline(baseline: Facts, now: Facts): NonNullable<Facts['baseline']> {
  const meant = judge(baseline, now).filter(({ should, sort }) => should === 'answer' && sort === 'north-south')
  return {
    answered: meant.filter(({ edit }) => edit === null).map(({ key }) => key),
    lost: pathLines(meant.filter(isBroken)).flatMap(({ line, paths }) =>
      paths.map(({ name }) => ({ name, text: line })),
    ),
  }
}

export const baselineHolds: Rule = {
  checks: [about('baseline-holds', 'the paths that worked in the baseline still work')],
  about: ['switches-pods', 'applies-your-values', 'ends-kube-proxy', 'moves-addresses'],
  step: 'baseline-holds',
  reads: ['kube', 'sandboxes', 'baseline'],
  when: ({ facts }) => facts.baseline !== undefined,
  onlyAtStart: true,
  find: ({ baseline: { answered, lost } = { answered: [], lost: [] } }, _run, here) =>
    lost.length === 0
      ? here.fine(`${answered.length} paths`)
      : here.harms(
          lost.map(({ name }) => name),
          `these paths worked in the baseline, and are broken before the run: ${firstFew([...new Set(lost.map(({ text }) => text))])}`,
          'repair them. If the cluster is right as it is, record it again: migrate baseline',
        ),
  reason:
    "The run expects every path of the baseline to work. It would take one that is broken already for its own fault. A path's name accepts its loss.",
  remedy: 'Repair the path, or run `migrate baseline` again.',
  restsOn: { own: 'the check of the traffic' },
  examples: [
    {
      fires: {
        baseline: { answered: [], lost: [{ name: 'outside -> web/shop:8081/tcp', text: 'outside -> web/shop' }] },
      },
      remedy: { 'baseline.lost': [] },
    },
  ],
}
