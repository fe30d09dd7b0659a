import type { Plan } from '../../src/engine/model.ts'
import { plan as makePlan } from '../../src/engine/planner.ts'
import type { JournalRecord } from '../../src/engine/records.ts'
import { rollbackSteps } from '../../src/engine/rollback.ts'
import { foldState, type RunState } from '../../src/engine/state.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const meta = { id: 'p', createdAt: '2026-11-21T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }
export const planOf = (name: string, params = {}, facts = someFacts(), inventory = someInventory) =>
  makePlan(runbookOf(name, inventory), params, facts, meta)

export interface Course {
  /** The last step that the run has done. */
  through?: string
  /** An earlier rollback went to this checkpoint. */
  backAt?: string
}

export function stateAfter(plan: Plan, { through, backAt }: Course): RunState {
  const records: JournalRecord[] = [
    { kind: 'run-started', runId: 'r', planId: 'p', planDigest: 'd', runbook: plan.runbook, params: {}, operator: 'a' },
  ]
  const state = () => foldState(records.map((record, seq) => ({ seq, time: meta.createdAt, prev: '', ...record })))
  for (const { stepId, tasks, undo = { how: '' } } of plan.steps) {
    for (const { target, change } of tasks) {
      const about = { taskId: `${stepId}_${target}`, stepId, target }
      records.push({ kind: 'intent', ...about, change, undo }, { kind: 'done', ...about, intent: records.length })
    }
    records.push({ kind: 'checkpoint', stepId })
    if (stepId === through) break
  }
  if (backAt !== undefined) {
    const intents = rollbackSteps(plan, state(), backAt).flatMap((step) => step.intents)
    records.push({ kind: 'rollback-started', to: backAt, operator: 'a' })
    for (const { stepId, target, seq } of intents) {
      const about = { taskId: `${stepId}_${target}_undo`, stepId, target, intent: seq }
      records.push({ kind: 'undo-intent', ...about }, { kind: 'undone', ...about })
    }
    records.push({ kind: 'rollback-finished', to: backAt })
  }
  return state()
}
