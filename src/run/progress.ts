/** What a run has done, and which effects are still to come, in the terms of the rules. Pure. */
import type { ChangeStep, Effect, Plan, PlannedStep } from '../engine/model.ts'
import {
  hasNoChanges,
  type IntentState,
  isAtRest,
  isInForce,
  isInForceOn,
  isPassed,
  type RunState,
} from '../engine/state.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { inventoryWithoutSecrets } from '../model/facts/secrets.ts'
import { beginOutage, mayStopHalfWay } from '../model/rules/effects.ts'
import { atStart } from '../model/rules/judge.ts'
import type { RunChange, Situation } from '../model/rules/rule.ts'
import { presetIn } from '../model/steps/declare.ts'
import type { World } from '../model/steps/world.ts'
import { plannedChanges } from '../rollback/drift/changes.ts'

export interface PlannedRun {
  inventory: Inventory
  /** With the steps of the later runs that a rollback takes along. */
  plan: Plan
  /** Of the plan. */
  facts: Facts
  isJoined: boolean
  /** Its runbook is made for a broken cluster, and has its checks only where it names them. */
  isIncident: boolean
  /** Today's declaration of a step of the plan. */
  declared(stepId: string): ChangeStep<Facts, World> | undefined
}

export function changesOf({ plan }: PlannedRun, intents: readonly IntentState[]): RunChange[] {
  const operations = new Map(plan.steps.map(({ stepId, operation }) => [stepId, operation]))
  return intents.map(({ stepId, target, change }) => ({ operation: operations.get(stepId) ?? '', target, change }))
}

export function situationOf(run: PlannedRun, state: RunState, effects: Iterable<Effect>): Situation {
  const intents = [...state.steps.values()].flatMap(({ tasks }) => [...tasks.values()].flatMap((task) => task.intents))
  const made = changesOf(run, intents)
  return {
    ...atStart({ inventory: inventoryWithoutSecrets(run.inventory), facts: run.facts, begun: run.plan }, [...effects]),
    ...presetIn(run.isJoined ? [] : run.plan.steps.map(({ stepId }) => run.declared(stepId))),
    allEffects: effectsOf(run, run.plan.steps),
    changes: [...plannedChanges(run.plan.steps), ...made],
    made: hasNoChanges(state) ? [] : made,
    isAtRest: isAtRest(state),
    isFinished: state.finished !== null,
    isJoined: run.isJoined,
  }
}

/** A step that is half done must be finished. Only one that goes in waves can still spare a node. */
function isToCome(run: PlannedRun, state: RunState, { stepId, targets = [] }: PlannedStep): boolean {
  if (isPassed(state, stepId)) return false
  if (run.declared(stepId)?.effects?.some((one) => mayStopHalfWay.includes(one))) return targets.length > 0
  const isUntouched = (target: string) => !isInForceOn(state, stepId, target)
  return run.declared(stepId)?.waves ? targets.some(isUntouched) : targets.length > 0 && targets.every(isUntouched)
}

/** The steps with effects that the run can still do without. Once a move's outage has begun, those are its waves and the stages. */
export function stepsToCome(run: PlannedRun, state: RunState): PlannedStep[] {
  const own = ({ stepId }: PlannedStep) => run.declared(stepId)?.effects ?? []
  const isInOutage =
    run.isIncident ||
    !run.facts.kube.reachable ||
    run.plan.steps.some((step) => own(step).some((one) => beginOutage.includes(one)) && isInForce(state, step.stepId))
  return run.plan.steps
    .filter((step) => own(step).length > 0 && isToCome(run, state, step))
    .filter((step) => !isInOutage || step.stage !== undefined || run.declared(step.stepId)?.waves !== undefined)
}

export const effectsOf = (run: PlannedRun, steps: readonly Pick<PlannedStep, 'stepId'>[]): Set<Effect> =>
  new Set(steps.flatMap(({ stepId }) => run.declared(stepId)?.effects ?? []))

export const undoEffectsOf = (run: PlannedRun, intents: readonly IntentState[]): Set<Effect> =>
  new Set(intents.flatMap(({ stepId, change }) => run.declared(stepId)?.undoEffects?.(change) ?? []))
