/** The one runner of rules: for pre-flight, a run, a resume and a rollback. Pure. */
import { type Effect, type Finding, isBlocking } from '../../engine/model.ts'
import type { Facts, FamilyName } from '../facts/facts.ts'
import type { PlanningContext } from '../steps/declare.ts'
import { withAccepted } from '../steps/finding.ts'
import type { Rule, Situation } from './rule.ts'

/** A run that has changed nothing. */
export const atStart = (context: PlanningContext, effects: readonly Effect[]): Situation => ({
  ...context,
  effects: new Set(effects),
  allEffects: new Set(effects),
  changes: [],
  made: [],
  undone: [],
  isIncident: false,
  isAtRest: true,
  isFinished: false,
  isJoined: false,
})

export const isAbout = ({ about }: Rule, effects: ReadonlySet<Effect>): boolean => about.some((one) => effects.has(one))

/** @param effects those to judge now */
export const rulesFor = (rules: readonly Rule[], run: Situation, effects = run.effects): Rule[] =>
  rules.filter(
    (rule) => isAbout(rule, effects) && !(rule.onlyAtStart && run.made.length > 0) && rule.when?.(run) !== false,
  )

export const readsOf = (rules: readonly Rule[], run: Situation): FamilyName[] => [
  ...new Set(rules.flatMap(({ reads }) => (typeof reads === 'function' ? reads(run) : reads))),
]

/** A blocker without a name of its own is accepted by its id, and by its node if it has one. */
function acceptable(finding: Finding): Finding {
  if (!isBlocking(finding) || finding.accept !== undefined) return finding
  const { id, target, fix = 'repair that' } = finding
  return { ...finding, level: 'blocks', fix, accept: [target === undefined ? `${id}` : `${id}:${target}`] }
}

export const judge = (rules: readonly Rule[], now: Facts, run: Situation): Finding[] =>
  rules.flatMap((rule) =>
    [rule.find(now, run, rule.checks[0])]
      .flat()
      .map((one) => withAccepted(run.isIncident && !rule.final ? acceptable(one) : one, run.inventory.accept)),
  )
