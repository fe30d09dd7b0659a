/** The paths that answered in the baseline. A run expects them, as `verify` does, so pre-flight tries them. Pure. */
import { z } from 'zod'
import type { Facts } from '../../model/facts/facts.ts'
import type { StepTable } from '../../model/steps/declare.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { preflightGate } from '../../model/steps/step.ts'
import { isBroken, judge } from './judge.ts'
import { pathLines } from './path-text.ts'
import { orAccept } from './wording.ts'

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

const check = about('baseline-holds', 'the paths that worked in the baseline still work')

export const baselineSteps = {
  'baseline-holds': {
    ...preflightGate({
      title: 'The paths that worked in the baseline still work',
      why: 'The run would take a path that is broken already for its own fault.',
      reads: ['kube', 'sandboxes', 'baseline'],
      check: ({ baseline: { answered, lost } = { answered: [], lost: [] } }) => [
        lost.length === 0
          ? check.fine(`${answered.length} paths`)
          : check.blocks(
              `these paths worked in the baseline, and are broken before the run: ${firstFew([...new Set(lost.map(({ text }) => text))])}`,
              `repair them. If the cluster is right as it is, record it again: migrate baseline. ${orAccept(lost)}`,
            ),
      ],
    }),
    when: ({ baseline }: Facts) => baseline !== undefined,
  },
} satisfies StepTable
