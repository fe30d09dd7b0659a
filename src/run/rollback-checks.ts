/** Runs the rules about what a rollback is about to do, on whatever of a broken cluster answers. */

import { FailedError } from '../base/errors.ts'
import { saveOwnersValues } from '../changes/release/real-values.ts'
import { FindingsError } from '../engine/gate-step.ts'
import { type Effect, type Finding, isBlocking } from '../engine/model.ts'
import { type IntentState, isInForce, type RunState } from '../engine/state.ts'
import { rules } from '../library/rule-steps.ts'
import { clusterFamilies, type Facts } from '../model/facts/facts.ts'
import { isAbout, judge, readsOf, rulesFor } from '../model/rules/judge.ts'
import type { Rule, Situation } from '../model/rules/rule.ts'
import { findingsOf } from '../model/steps/finding.ts'
import type { World } from '../model/steps/world.ts'
import { apiRead } from '../rollback/drift/checks.ts'
import { needsCilium, saveCiliumPolicies } from '../rollback/drift/cilium-policies.ts'
import { unchanged, valuesSaved } from '../rollback/drift/release.ts'
import { partsOf } from '../rollback/rounds/rounds.ts'
import { isSecondMove } from './earlier-releases/second-move.ts'
import { type RunOnCluster, requireApi } from './look-first.ts'
import { changesOf, type PlannedRun, situationOf, undoEffectsOf } from './progress.ts'
import { goalOfRun } from './rollback-runs.ts'

/** One server that hangs takes less. The pods wait too, so no further try begins after this time. */
const apiRetriesMs = 15_000

/** The API gets a try for each server, because one of them may be sick. */
async function readWhatAnswers(
  run: RunOnCluster,
  families: readonly string[],
  down: readonly string[],
): Promise<Facts> {
  const { facts, inventory, reader, clock } = run
  const untilMs = clock.nowMs() + apiRetriesMs
  const [ofNodes, ofApi] = [
    families.filter((one) => !isOfApi(one)),
    families.filter((one) => isOfApi(one) && one !== 'kube'),
  ]
  const unlessSilent = (error: unknown) => (error instanceof FailedError ? null : Promise.reject(error))
  const readNode = async (name: string) => (await reader.read(ofNodes, [name], facts).catch(unlessSilent))?.nodes[name]
  const readApi = async (tries: number): Promise<Facts> => {
    // The other families take many requests in a row, and each would wait for an API that hangs.
    const read = await reader.read(['kube'], [], facts)
    if (read.kube.reachable) return await reader.read(ofApi, [], read)
    return tries === 0 || clock.nowMs() > untilMs ? read : await readApi(tries - 1)
  }
  const servers = inventory.nodes.filter(({ role }) => role === 'server').length
  const names = inventory.nodes.flatMap(({ name }) => (down.includes(name) ? [] : name))
  const [api, ...nodes] = await Promise.all([readApi(servers - 1), ...names.map(readNode)])
  return { ...api, nodes: Object.fromEntries(nodes.flatMap((node) => (node ? [[node.name, node]] : []))) }
}

const isOfApi = (family: string): boolean => clusterFamilies.some((one) => one === family)

const staysOnCilium = findingsOf(apiRead.id, apiRead.title).warns(
  "the cluster was already on Cilium when this run began, so it stays on Cilium. The rollback removes the service cni-migrate-handover and flannel's bridge, and restarts Cilium's agents",
)

/** The rollback does not stop for it, so nothing is to accept. */
const told = ({ fix: _, ...finding }: Finding): Finding =>
  isBlocking(finding) ? { ...finding, level: 'warns', accept: [] } : finding

/** The rounds leave such a node out, unless its harm is accepted. */
const avoided = ({ fix: _, ...finding }: Finding): Finding => ({ ...finding, level: 'warns' })

/** Rounds reach their goal without the undo of some steps. Those have no effects. */
export function situationOfRollback(
  run: PlannedRun,
  state: RunState,
  intents: readonly IntentState[],
  to: string | null,
): Situation {
  const goal = goalOfRun(run, to)
  const acting = goal && new Set(partsOf(goal).flatMap(({ steps }) => steps.map(({ stepId }) => stepId)))
  const undone = intents.filter(({ stepId }) => acting?.has(stepId) ?? true)
  return { ...situationOf(run, state, undoEffectsOf(run, undone)), undone: changesOf(run, undone), isIncident: true }
}

/** As RunContext.checkRollback. */
export async function checkRollback(
  run: RunOnCluster,
  state: RunState,
  intents: readonly IntentState[],
  down: readonly string[],
  to: string | null,
): Promise<Finding[]> {
  if (isSecondMove(run)) return [staysOnCilium]
  const situation = situationOfRollback(run, state, intents, to)
  const { effects } = situation
  const due = rulesFor(rules, situation)
  if (due.length === 0) return []
  const now = await readWhatAnswers(run, readsOf(due, situation), down)

  // In the trial, the pods may have no traffic, and the switch back waits for nothing.
  const isUrgent = (effect: Effect) => effect === 'switches-back' && !effects.has('undoes-commit')
  const isLeftOut = (effect: Effect) => effect === 'restarts-k3s' && goalOfRun(run, to) !== null
  const stopping = new Set([...effects].filter((one) => !isUrgent(one) && !isLeftOut(one)))
  const findingsBy = (rule: Rule): Finding[] => {
    if (!now.kube.reachable && readsOf([rule], situation).includes('kube')) return []
    const found = judge([rule], now, situation).filter(({ level }) => level !== 'fine')
    if (isAbout(rule, stopping)) return found
    if (rule.about.some(isUrgent)) return found.map(told)
    return rule.final ? [] : found.filter(isBlocking).map(avoided)
  }
  return due.flatMap(findingsBy)
}

/** Copies what these findings say is saved. */
export async function saveFor(world: World, findings: readonly Finding[]): Promise<void> {
  if (findings.some(({ id, accept }) => id === valuesSaved.id || (id === unchanged.id && accept)))
    await saveOwnersValues(world)
  if (findings.some(({ id }) => id === needsCilium.id)) await saveCiliumPolicies(world)
}

/**
 * Before all nodes return to flannel so that one can catch up. Nobody has asked for that switch back, and it is not urgent.
 * @throws BlockedError
 */
export async function checkCatchUp(run: RunOnCluster, state: RunState): Promise<void> {
  const situation = situationOf(run, state, ['switches-back'])
  const due = rulesFor(rules, situation)
  const now = await readWhatAnswers(run, readsOf(due, situation), [])
  requireApi(now)
  // The owner has switched back already. For a second, a keeper may still report the former decision.
  const blockers = now.installation?.decision === 'flannel' ? [] : judge(due, now, situation).filter(isBlocking)
  if (blockers.length === 0) return
  const without = '. To do without these policies until the next switch, first run: migrate rollback --to before-switch'
  throw new FindingsError('a new node needs a rollback to flannel, which would do harm', blockers, {
    next: `Fix these findings, and then run: migrate resume${isInForce(state, 'commit') ? '' : without}`,
  })
}
