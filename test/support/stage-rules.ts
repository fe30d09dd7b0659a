/** What the rules about Cilium's values say in a runbook, wherever the cluster stands. No harm counts as accepted. */

import { runbooks } from '../../runbooks/runbooks.ts'
import { isOn } from '../../src/cluster/values/paths.ts'
import { writtenValues } from '../../src/cluster/values/written.ts'
import { fromAnyState } from '../../src/library/for-engine.ts'
import { rules } from '../../src/library/rule-steps.ts'
import { atStart, rulesFor } from '../../src/model/rules/judge.ts'
import { presetIn } from '../../src/model/steps/declare.ts'

export const found = (some, now, run) => rulesFor(some, run).flatMap((rule) => rule.find(now, run, rule.checks[0]))

const under = (...headings) => rules.filter(({ step }) => headings.includes(step))

export function situationIn(context, name = 'your-cilium', options = {}) {
  const runbook = fromAnyState(runbooks[name], context.inventory)
  const steps = runbook.phases(options, context.facts).flatMap((phase) => phase.steps)
  const effects = steps.flatMap((step) => step.effects ?? [])
  return { ...atStart(context, effects), ...presetIn(steps) }
}

export const valuesFit = (context, now = context.facts) =>
  found(under('values-fit'), now, atStart(context, ['installs-cilium']))

/** @param run what differs from pre-flight */
export const stagesFit = (context, now = context.facts, run = situationIn(context)) =>
  found(under('stages-fit', 'network-fits', 'release-fits', 'config-unedited'), now, run)

export const presetFits = (context, name, options = {}) =>
  stagesFit(context, context.facts, situationIn(context, name, options))

export function addressesCanMove(facts, inventory, now = facts) {
  const isWanted = isOn(writtenValues(inventory.cilium), 'l2announcements.enabled')
  return found(
    under('addresses-can-move'),
    now,
    atStart({ facts, inventory }, [isWanted ? 'moves-addresses' : 'prepares-stages']),
  )
}

/** The same run after its first changes. */
export const begun = (run) => ({ ...run, made: [{ operation: 'backup.taken', target: 's1', change: {} }] })

/** One rule, whether the values need its stage or not. */
export const foundBy = (rule, context) =>
  [rule.find(context.facts, atStart(context, rule.about), rule.checks[0])].flat()
