/** Runs the rules about the effects that are still to come, on fresh facts, before a run begins, goes on, or makes a change. */

import { keepingLast } from '../base/cached.ts'
import { BlockedError } from '../base/errors.ts'
import { type ClusterState, standingFamilies, standingOf } from '../cluster/cilium/standing.ts'
import { standingText } from '../cluster/cilium/standing-checks.ts'
import { undoerOf } from '../engine/earlier-releases/steps.ts'
import { FindingsError } from '../engine/gate-step.ts'
import { idInRun, joinedPlan, laterRunOf } from '../engine/joined-runs.ts'
import { type Clock, type Effect, type FactsReader, isBlocking, type TaskContext } from '../engine/model.ts'
import { stepsById } from '../engine/planner.ts'
import type { NextChange, RunContext } from '../engine/session.ts'
import { hasNoChanges, isInForce, type RunState } from '../engine/state.ts'
import type { Inventory } from '../inventory/schema.ts'
import { rules } from '../library/rule-steps.ts'
import type { Facts } from '../model/facts/facts.ts'
import { beginOutage } from '../model/rules/effects.ts'
import { judge, readsOf, rulesFor } from '../model/rules/judge.ts'
import { firstFew } from '../model/steps/finding.ts'
import { waitFor } from '../model/steps/wait-for.ts'
import { mustAnswer, type World } from '../model/steps/world.ts'
import { valuesChangedSince } from '../rollback/drift/release.ts'
import { isSecondMove } from './earlier-releases/second-move.ts'
import { effectsOf, type PlannedRun, situationOf, stepsToCome } from './progress.ts'

export interface RunOnCluster extends PlannedRun {
  reader: FactsReader<Facts>
  clock: Clock
}

type Opened = Pick<RunContext<Facts, World>, 'plan' | 'runbook' | 'initialFacts' | 'later' | 'reader' | 'clock'>

export function runOnCluster(context: Opened, inventory: Inventory): RunOnCluster {
  const { plan, initialFacts: facts, later = [], reader, clock } = context
  const stepsOf = keepingLast(({ plan, runbook, initialFacts }: Opened) =>
    stepsById(runbook.phases(runbook.parseParams(plan.params), initialFacts)),
  )
  const declared: PlannedRun['declared'] = (stepId) => {
    const own = later.find(({ runId }) => runId === laterRunOf(stepId)) ?? context
    return undoerOf(own.plan, stepsOf(own), idInRun(stepId))
  }
  const [isJoined, isIncident] = [later.length > 0, context.runbook.unsettled !== undefined]
  return { inventory, plan: joinedPlan(plan, later), facts, isJoined, isIncident, declared, reader, clock }
}

/** The rules get only the nodes that were read just now. */
const withOnly = (facts: Facts, names: readonly string[]): Facts => ({
  ...facts,
  nodes: Object.fromEntries(Object.entries(facts.nodes).filter(([name]) => names.includes(name))),
})

const namesOf = ({ inventory }: RunOnCluster): string[] => inventory.nodes.map(({ name }) => name)

const read = async (run: RunOnCluster, families: readonly string[], names = namesOf(run)): Promise<Facts> =>
  withOnly(await run.reader.read(['kube', ...families], names, withOnly(run.facts, namesOf(run))), names)

const misfit = 'the run does not fit the cluster as it is now, and stops here'

/**
 * Fails early, before a run or a resume changes anything. In the middle of a phase it would leave work half done for the sake of
 * a later step. There, and while the run has stopped K3s, `checkStep` is enough.
 * @param startsFrom of the run's runbook. One that names no state, or is made for an incident, goes on in any
 * @throws BlockedError
 */
export async function checkWayForward(
  run: RunOnCluster,
  state: RunState,
  startsFrom: readonly ClusterState[] = ['unknown'],
): Promise<void> {
  if (isSecondMove(run))
    throw new BlockedError('this run would move a cluster that is already on Cilium. Nothing was changed', {
      next: 'To remove what the run has left and stay on Cilium, run: migrate rollback',
    })
  const left = run.plan.steps.filter(({ stepId }) => !state.checkpoints.includes(stepId))
  if (run.plan.steps.some(({ phaseId, stepId }) => phaseId === left[0]?.phaseId && isInForce(state, stepId))) return
  const situation = situationOf(run, state, effectsOf(run, stepsToCome(run, state)))
  const due = rulesFor(rules, situation).filter(({ step }) => !left.some(({ stepId }) => stepId === step))
  // From its first change on, its locks keep other runs away.
  const isFresh = hasNoChanges(state) && !startsFrom.includes('unknown')
  if (due.length === 0 && !isFresh) return
  const now = await read(run, [...readsOf(due, situation), ...(isFresh ? standingFamilies : [])])
  if (isFresh) refuseOtherCluster(run, situation.effects, now)
  const blockers = now.kube.reachable ? judge(due, now, situation).filter(isBlocking) : []
  if (blockers.length > 0)
    throw new FindingsError(misfit, blockers, {
      next: `Fix these findings, and then run: migrate resume${isFresh ? '. Or make a new plan: migrate plan' : ''}`,
    })
}

/**
 * Just before a step or its next wave: the rules about its own effects. Before a point of no return or an outage: about all that are to come.
 * @throws FindingsError
 */
export async function checkStep(
  run: RunOnCluster,
  state: RunState,
  { stepId, targets, isInDoubt }: NextChange,
  task: TaskContext,
): Promise<void> {
  const toCome = stepsToCome(run, state)
  const step = toCome.find((one) => one.stepId === stepId)
  if (step === undefined) return
  const situation = situationOf(run, state, effectsOf(run, toCome))
  const own = effectsOf(run, [step])
  const isLastChance = step.pointOfNoReturn !== undefined || beginOutage.some((one) => own.has(one))
  const due = rulesFor(rules, situation, isLastChance ? situation.effects : own)
  if (due.length === 0) return
  // Some rules compare the servers with each other.
  const names = run.inventory.nodes
    .filter(({ name, role }) => step.waves === undefined || role === 'server' || targets.includes(name))
    .map(({ name }) => name)
  let isConfirming = false
  await waitFor(run, task, 'a look at what this step would harm', async () => {
    const now = await read(run, readsOf(due, situation), names)
    // The interrupted change may be why the API is silent.
    if (isInDoubt && !now.kube.reachable) return null
    mustAnswer(now.kube)
    const blockers = judge(due, now, situation).filter(isBlocking)
    if (blockers.length > 0 && isConfirming) throw new FindingsError(misfit, blockers)
    isConfirming = true
    return blockers[0]?.detail ?? null
  })
}

export function requireApi({ kube }: Facts): void {
  if (!kube.reachable)
    throw new BlockedError(`the Kubernetes API does not answer: ${kube.error}. Nothing was changed`, {
      next: 'When the API answers, run: migrate resume',
    })
}

/** Also if the values are the plan's own, because it has run before. To take a change back for an old plan could do harm. */
function refuseOtherCluster({ plan, facts }: RunOnCluster, effects: ReadonlySet<Effect>, now: Facts): void {
  requireApi(now)
  const refusal = (why: string) =>
    new BlockedError(`${why}. Nothing was changed`, { next: 'Make a new plan: migrate plan' })
  const [then, today] = [standingOf(facts), standingOf(now)]
  if (then.state !== today.state)
    throw refusal(`plan ${plan.id} is for a cluster that is ${standingText(then)}. Now it is ${standingText(today)}`)
  const paths = effects.has('writes-values') ? valuesChangedSince(facts, now) : []
  if (paths.length > 0) throw refusal(`Cilium's values have changed since plan ${plan.id} was made: ${firstFew(paths)}`)
}
