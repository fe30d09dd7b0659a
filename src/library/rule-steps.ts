/** Gives a runbook the steps of pre-flight that its effects need. No runbook chooses its checks. */
import { z } from 'zod'
import type { Step } from '../engine/model.ts'
import type { Facts } from '../model/facts/facts.ts'
import { emptyHeadings, type Heading, headings } from '../model/rules/headings.ts'
import { atStart, isAbout, judge, readsOf, rulesFor } from '../model/rules/judge.ts'
import type { Rule } from '../model/rules/rule.ts'
import { type PlanningContext, presetIn } from '../model/steps/declare.ts'
import { type Gate, type GateBody, minutes } from '../model/steps/step.ts'
import type { World } from '../model/steps/world.ts'
import * as catalogue from './catalogue.ts'

export const rules: readonly Rule[] = Object.values(catalogue)

type Id = Heading | (typeof emptyHeadings)[number]

const nothingYet: Gate['check'] = () => []

/** It marks a place until `withRules` knows the steps after it. */
const place = (texts: Pick<Gate, 'title' | 'why'>): GateBody => ({
  kind: 'gate',
  ...texts,
  reads: [],
  check: nothingYet,
  timeoutMs: minutes(1),
})

export const places: readonly Gate[] = [
  ...Object.entries(headings).map(([id, texts]) => ({ id, ...place(texts) })),
  ...emptyHeadings.map((id) => ({ id, ...place({ title: '', why: '' }) })),
]

export const isPlace = (step: Step<Facts, World>): step is Gate => step.kind === 'gate' && step.check === nothingYet

/** What their options chose follows from the effects. The file of a run that has begun must not change, so any option passes. */
export const ruleSteps = Object.fromEntries(
  places.map((step) => [step.id, { options: z.looseObject({}), body: (): GateBody => step }]),
) as unknown as Record<Id, { options: z.ZodType<object, object>; body(): GateBody }>

/**
 * The step with the rules about the effects of the steps after it. null: there are none.
 * @param isIncident the runbook is made for a broken cluster. It has its checks only where it names them
 */
export function withRules(
  step: Gate,
  all: readonly Step<Facts, World>[],
  context: PlanningContext,
  isIncident: boolean,
): Gate | null {
  const at = all.indexOf(step)
  const own = rules.filter((rule) => rule.step === step.id)
  const changes = (steps: typeof all) => steps.filter((one) => one.kind === 'change')
  const toCome = changes(all.slice(at)).flatMap((one) =>
    one.effects && one.when?.(context.facts) !== false ? one.effects : [],
  )
  // A runbook that names the step wants it for steps of its own, whose effects are not known.
  const isNamed = !isIncident && all.findIndex(({ id }) => id === step.id) < at
  const isUnused = !own.some((rule) => isAbout(rule, new Set(toCome)))
  const effects = isNamed && isUnused ? own.flatMap(({ about }) => about.slice(0, 1)) : toCome
  const run = { ...atStart(context, effects), ...presetIn(all), isIncident }
  const shown = own.filter((rule) => isAbout(rule, run.effects))
  const due = rulesFor(shown, run)
  if (shown.length === 0) return null
  return {
    ...step,
    preflight: !isIncident || changes(all.slice(0, at)).length === 0,
    reads: readsOf(due, run),
    check: (now) => judge(due, now, run),
    when: () => due.length > 0,
  }
}
