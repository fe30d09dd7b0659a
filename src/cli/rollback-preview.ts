import { joinedPlan, joinedState } from '../engine/joined-runs.ts'
import type { Plan } from '../engine/model.ts'
import { rollbackSteps } from '../engine/rollback.ts'
import type { RunContext } from '../engine/session.ts'
import type { RunState } from '../engine/state.ts'
import type { Facts } from '../model/facts/facts.ts'
import type { World } from '../model/steps/world.ts'
import { costsOf, previewText } from '../report/rollback-preview.ts'
import { rollbackText } from '../report/rollback-text.ts'
import type { TextOptions } from '../report/table.ts'
import { isUrgent, outlookOf, urgentLookMs } from '../rollback/rounds/rounds.ts'
import { beginsWithSwitch } from '../run/look-first.ts'
import { goalOfRun } from '../run/rollback-runs.ts'

interface ToPreview {
  plan: Plan
  state: RunState
  to: string | null
  later?: readonly { run: { runId: string }; plan: Plan; state: RunState }[]
  offersFlannel?: boolean
}

/**
 * Reads the cluster, and says what a rollback would do. `costs`: the harm that the text warns of.
 * @param options.isAsked a person answers a question before anything happens
 * @throws BlockedError if the rollback would refuse
 */
export async function previewOf(
  { runId, world, initialFacts: facts, checkRollback }: RunContext<Facts, World>,
  rollback: ToPreview,
  options: TextOptions & { verbose: boolean; isAsked: boolean },
): Promise<{ text: string; costs: string[] }> {
  const { to, offersFlannel = false } = rollback
  const later = (rollback.later ?? []).map(({ run, plan, state }) => ({ runId: run.runId, plan, state }))
  const [plan, state] = [joinedPlan(rollback.plan, later), joinedState(rollback.state, later)]
  const steps = rollbackSteps(plan, state, to)
  const goal = goalOfRun({ plan, facts }, to)
  const isHurried = goal !== null && isUrgent(goal, state)
  const isRead = goal !== null && (!isHurried || options.isAsked)
  const seen = isRead
    ? await outlookOf({ world, plan, facts }, goal, state, isHurried ? urgentLookMs : undefined)
    : null
  // If no node has answered in so short a time, that says more about this machine than about the nodes.
  const outlook = isHurried && seen?.observed.nodes.length === 0 ? null : seen
  // A switch back waits for no node. The rollback checks the cluster in any case, once it has the locks.
  const undone = steps.flatMap(({ intents }) => intents)
  const down = outlook && [...outlook.observed.silent.keys()]
  // If no node answers, the rollback says why when it tries to lock them.
  const isChecked = !beginsWithSwitch(state) && outlook?.observed.nodes.length !== 0
  const findings = (isChecked && (await checkRollback?.(state, undone, down, to))) || []
  if (goal === null) return { text: rollbackText({ runId, plan, state, steps, to, findings }, options), costs: [] }
  return {
    text: previewText({ runId, plan, state, goal, to, outlook, findings, offersFlannel }, options),
    costs: costsOf({ outlook }),
  }
}
