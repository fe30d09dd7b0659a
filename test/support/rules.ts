/** What the rules say, without a runbook. */
import { runbooks } from '../../runbooks/runbooks.ts'
import { fromAnyState } from '../../src/library/for-engine.ts'
import { rules } from '../../src/library/rule-steps.ts'
import { atStart, judge, rulesFor } from '../../src/model/rules/judge.ts'
import { someInventory } from './some-facts.ts'

/** All rules about these effects. @param run what differs from a pre-flight of these facts with `someInventory` */
export function judged(effects, now, run = {}) {
  const situation = { ...atStart({ inventory: someInventory, facts: now }, effects), ...run }
  return judge(rulesFor(rules, situation), now, situation)
}

/** What one rule finds in a pre-flight. */
export const foundBy = (rule, facts, inventory = someInventory) =>
  judge([rule], facts, atStart({ inventory, facts }, rule.about))

/** The rules of one step of pre-flight. */
export function judgedIn(step, effects, now, run = {}) {
  const situation = { ...atStart({ inventory: someInventory, facts: now }, effects), ...run }
  return judge(
    rulesFor(rules, situation).filter((rule) => rule.step === step),
    now,
    situation,
  )
}

export const moveInPlace = ['installs-cilium', 'adopts-pods', 'switches-pods', 'ends-trial']

const someChange = { operation: 'backup.taken', target: 's1', change: {} }

/** A rollback of a run that was planned from these facts. */
export const inRollback = (planned, undone = [someChange]) => ({
  facts: planned,
  made: undone,
  undone,
  isIncident: true,
})

export const beforeRestart = (facts, effects = ['restarts-k3s']) => judged(effects, facts)

export const beforeRestartBack = (planned, now) => judged(['restarts-k3s'], now, inRollback(planned))

/** What the pre-flight of a runbook finds, wherever the cluster stands. */
export function preflightOf(name, { inventory, facts }, options = {}, leftOut = []) {
  const runbook = fromAnyState(runbooks[name], inventory)
  return runbook
    .phases(runbook.parseParams(options), facts)
    .flatMap(({ steps }) => steps)
    .filter((step) => step.preflight && step.when?.(facts) !== false && !leftOut.includes(step.id))
    .flatMap((step) => step.check(facts, {}, {}))
}
