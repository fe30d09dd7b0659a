import { within } from '../base/within.ts'
import { openHarms, refuseRollback } from '../engine/harms.ts'
import { joinedPlan, joinedState } from '../engine/joined-runs.ts'
import type { Plan } from '../engine/model.ts'
import { rollbackTowards } from '../engine/next-commands.ts'
import { rollbackSteps } from '../engine/rollback.ts'
import type { RunContext } from '../engine/session.ts'
import type { RunState } from '../engine/state.ts'
import type { Facts } from '../model/facts/facts.ts'
import type { World } from '../model/steps/world.ts'
import { costsOf, previewText } from '../report/rollback-preview.ts'
import { harmsText, rollbackText } from '../report/rollback-text.ts'
import type { TextOptions } from '../report/table.ts'
import { isUrgent, outlookOf, urgentLookMs } from '../rollback/rounds/rounds.ts'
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
  const undone = steps.flatMap(({ intents }) => intents)
  const down = [...(outlook?.observed.silent.keys() ?? [])]
  // If no node answers, the rollback says why when it tries to lock them.
  const isChecked = checkRollback && (goal === null || (outlook?.observed.nodes.length ?? 0) > 0)
  const checking = isChecked ? checkRollback(state, undone, down, to) : Promise.resolve([])
  // A switch back waits for nothing. The rollback checks the cluster in any case, once it has made it.
  const findings = (await (isHurried ? within(world.clock, urgentLookMs, checking) : checking)) ?? []
  if (!isHurried) refuseRollback(findings, options.isAsked, rollbackTowards(to))
  const harms = openHarms(findings)
  const shown = { runId, plan, state, to, findings: findings.filter((one) => !harms.includes(one)) }
  const costs = [...harms.map(({ detail }) => detail), ...costsOf({ outlook })]
  const text =
    goal === null
      ? rollbackText({ ...shown, steps }, options)
      : previewText({ ...shown, goal, outlook, offersFlannel }, options)
  return { text: text + harmsText(harms, options), costs }
}
