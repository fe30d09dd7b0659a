/** Reads the cluster before a run begins, goes on or is rolled back, and refuses what no longer fits it. */

import { BlockedError, FailedError } from '../base/errors.ts'
import { within } from '../base/within.ts'
import { poolsCreated } from '../changes/load-balancer/pools.ts'
import { managerKeptAway } from '../changes/release/ownership.ts'
import { ciliumUninstalled } from '../changes/release/uninstalled.ts'
import { type ClusterState, isMigrated, standingFamilies, standingOf } from '../cluster/cilium/standing.ts'
import { standingText } from '../cluster/cilium/standing-checks.ts'
import { linesOf } from '../engine/gate-step.ts'
import { type Clock, type FactsReader, type Finding, isBlocking, type Plan } from '../engine/model.ts'
import { hasNoChanges, type IntentState, isAtRest, isInForce, type RunState } from '../engine/state.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { inventoryWithoutSecrets } from '../model/facts/secrets.ts'
import { about, firstFew, withAccepted } from '../model/steps/finding.ts'
import { hasBandwidthLimit } from '../moves/in-place/network-needs.ts'
import { addedSinceKept, newPoliciesDiffer, newPoliciesFitCilium } from '../rollback/drift/added-since.ts'
import { newAddressesEnd } from '../rollback/drift/addresses.ts'
import {
  flagsSetBy,
  nodesWhosePodsRestart,
  plannedChanges,
  type RunChange,
  undoRemovesCilium,
  undoWritesValues,
  writesRelease,
} from '../rollback/drift/changes.ts'
import {
  endsCommit,
  k3sStaysTheSame,
  manifestsKept,
  needsLook,
  noCiliumPolicies,
  podsSurviveRestart,
  releaseStillOurs,
  restartsHarmNothing,
  rollbackFits,
} from '../rollback/drift/checks.ts'
import { builtSinceKept } from '../rollback/drift/features-off.ts'
import { type KnownRun, valuesChangedSince } from '../rollback/drift/release.ts'
import { clientsStaySeen, tunnelComesBack } from '../rollback/drift/tunnel-back.ts'
import { isSecondMove } from './earlier-releases/second-move.ts'
import { goalOfRun } from './rollback-runs.ts'

export interface RunOnCluster {
  inventory: Inventory
  plan: Plan
  /** Of the plan. */
  facts: Facts
  /** The plan has the steps of later runs too. */
  isJoined?: boolean
  reader: FactsReader<Facts>
  clock: Clock
}

function changesOf({ steps }: Plan, intents: readonly IntentState[]): RunChange[] {
  const operations = new Map(steps.map(({ stepId, operation }) => [stepId, operation]))
  return intents.map(({ stepId, target, change }) => ({ operation: operations.get(stepId) ?? '', target, change }))
}

function knownRun({ inventory, plan, facts, isJoined = false }: RunOnCluster, state: RunState): KnownRun {
  const intents = [...state.steps.values()].flatMap(({ tasks }) => [...tasks.values()].flatMap((task) => task.intents))
  const changes = [...plannedChanges(plan.steps), ...changesOf(plan, intents)]
  return {
    inventory: inventoryWithoutSecrets(inventory),
    facts,
    begun: plan,
    changes,
    isAtRest: isAtRest(state),
    isJoined,
  }
}

const besideKube = ['installation', 'obstacles']
const ofRelease = ['kube', ...besideKube]

/**
 * @param startsFrom of the run's runbook. One that names no state, or is made for an incident, goes on in any
 * @throws BlockedError
 */
export async function checkWayForward(
  run: RunOnCluster,
  state: RunState,
  startsFrom: readonly ClusterState[] | undefined,
): Promise<void> {
  const { plan, facts, reader } = run
  if (isSecondMove(run))
    throw new BlockedError('this run would move a cluster that is already on Cilium. Nothing was changed', {
      next: 'To remove what the run has left and stay on Cilium, run: migrate rollback',
    })
  if (startsFrom === undefined || startsFrom.includes('unknown')) return
  const left = plannedChanges(plan.steps.filter(({ stepId }) => !state.checkpoints.includes(stepId)))
  const [writes, removes] = [
    left.some(writesRelease),
    left.some(({ operation }) => operation === ciliumUninstalled.name),
  ]
  // From its first change on, its locks keep other runs away.
  const isFresh = hasNoChanges(state)
  const hasSwitch = plan.steps.some(({ stepId }) => stepId === 'switch')
  // The first checks and those before the commit look at a restart themselves.
  const restartsK3s = !isFresh && flagsSetBy(left).length > 0 && (!hasSwitch || isInForce(state, 'commit'))
  if (!isFresh && !writes && !removes && !restartsK3s) return
  const more = isFresh ? standingFamilies : restartsK3s ? ['k3s', 'unit', 'host', 'logins', 'network'] : []
  const now = await reader.read([...ofRelease, 'manifests', ...more], 'all', facts)
  if (isFresh) refuseOtherState(plan, facts, now)
  // The run itself may have stopped K3s. Each step still compares what it finds with the plan.
  if (!now.kube.reachable) return
  if (isFresh && writes) refuseOtherValues(plan, facts, now)
  const found = writes ? releaseStillOurs(knownRun(run, state), now) : removes ? managerKeptAway(now, 'remove') : []
  const awaitsSwitch = hasSwitch && isInForce(state, 'cilium-beside') && !isInForce(state, 'switch')
  refuseBlocking(
    [
      ...found,
      ...(awaitsSwitch ? newPoliciesFitCilium(knownRun(run, state), now) : []),
      ...(restartsK3s ? [...manifestsKept(facts, now), ...k3sStaysTheSame(now)] : []),
    ].map((one) => withAccepted(one, run.inventory.accept)),
    'the run',
    `Fix these findings, and then run: migrate resume${isFresh ? '. Or make a new plan: migrate plan' : ''}`,
  )
}

/**
 * Before all nodes return to flannel so that one can catch up. Nobody has asked for that switch back, and it is not urgent.
 * @throws BlockedError
 */
export async function checkCatchUp(run: RunOnCluster, state: RunState): Promise<void> {
  const now = await run.reader.read(ofRelease, [], run.facts)
  requireApi(now)
  // The owner has switched back already. For a second, a keeper may still report the former decision.
  if (now.installation?.decision === 'flannel') return
  const known = knownRun(run, state)
  const next = [
    'Fix these findings, and then run: migrate resume',
    ...(beginsWithSwitch(state)
      ? ['To do without these policies until the next switch, first run: migrate rollback --to before-switch']
      : []),
  ]
  refuseBlocking(
    [...noCiliumPolicies(known, now), ...newPoliciesDiffer(known, now)].map((one) =>
      withAccepted(one, run.inventory.accept),
    ),
    'the rollback to flannel that a new node needs',
    next.join('. '),
  )
}

function requireApi({ kube }: Facts): void {
  if (!kube.reachable)
    throw new BlockedError(`the Kubernetes API does not answer: ${kube.error}. Nothing was changed`, {
      next: 'When the API answers, run: migrate resume',
    })
}

function refuseOtherState({ id }: Plan, planned: Facts, now: Facts): void {
  requireApi(now)
  const [then, today] = [standingOf(planned), standingOf(now)]
  if (then.state === today.state) return
  throw new BlockedError(
    `plan ${id} is for a cluster that is ${standingText(then)}. Now it is ${standingText(today)}. Nothing was changed`,
    { next: 'Make a new plan: migrate plan' },
  )
}

/** Also if they are the plan's own, because it has run before. To take a change back for an old plan could do harm. */
function refuseOtherValues({ id }: Plan, planned: Facts, now: Facts): void {
  const paths = valuesChangedSince(planned, now)
  if (paths.length > 0)
    throw new BlockedError(
      `Cilium's values have changed since plan ${id} was made: ${firstFew(paths)}. Nothing was changed`,
      {
        next: 'Make a new plan: migrate plan',
      },
    )
}

function refuseBlocking(findings: readonly Finding[], what: string, next: string): void {
  const lines = linesOf(findings.filter(isBlocking))
  if (lines.length > 0)
    throw new BlockedError([`${what} does not fit the cluster as it is now, and stops here:`, ...lines].join('\n'), {
      next,
    })
}

/** So long may a switch back wait for the checks of the rollback that it is part of. */
const urgentPatienceMs = 3_000

/** One server that hangs takes less. The pods wait too, so no further try begins after this time. */
const apiRetriesMs = 15_000

const looked = about('rollback-checked', 'the rollback still fits the cluster')

/**
 * A node that does not answer keeps the facts of the plan, except for its manifests, which would pass for other copies. The API
 * gets a try for each server, because one of them may be sick.
 */
async function readWhatAnswers(
  reader: FactsReader<Facts>,
  families: readonly string[],
  ofApi: readonly string[],
  names: readonly string[],
  { facts: planned, inventory, clock }: RunOnCluster,
): Promise<Facts> {
  const known = Object.values(planned.nodes).map(({ manifests: _, ...node }) => [node.name, node] as const)
  const facts: Facts = { ...planned, nodes: Object.fromEntries(known) }
  const untilMs = clock.nowMs() + apiRetriesMs
  const unlessSilent = (error: unknown) => (error instanceof FailedError ? null : Promise.reject(error))
  const readNode = async (name: string) => (await reader.read(families, [name], facts).catch(unlessSilent))?.nodes[name]
  const readApi = async (tries: number): Promise<Facts> => {
    // The other families take many requests in a row, and each would wait for an API that hangs.
    const read = await reader.read(['kube'], [], facts)
    if (read.kube.reachable) return await reader.read([...besideKube, ...ofApi], [], read)
    return tries === 0 || clock.nowMs() > untilMs ? read : await readApi(tries - 1)
  }
  const servers = inventory.nodes.filter(({ role }) => role === 'server').length
  const [api, ...nodes] = await Promise.all([readApi(servers - 1), ...names.map(readNode)])
  return {
    ...api,
    nodes: { ...api.nodes, ...Object.fromEntries(nodes.flatMap((node) => (node ? [[node.name, node]] : []))) },
  }
}

/** Until moved pods have passed a check of the traffic, the move may have broken them, and no budget or volume is safe. */
function hasWorked({ finished, checkpoints, steps }: RunState): boolean {
  const waves = [...steps.keys()].flatMap((id) => /^pods-way-back-(\d+)$/.exec(id)?.[1] ?? [])
  return (
    finished !== null ||
    checkpoints.includes('connectivity-kept') ||
    (waves.length > 0 && waves.every((number) => checkpoints.includes(`moved-${number}`)))
  )
}

/** @param down nodes that do not answer. null: that is not known yet */
async function rollbackFindings(
  run: RunOnCluster,
  state: RunState,
  undone: readonly RunChange[],
  down: readonly string[] | null,
  to: string | null,
): Promise<Finding[]> {
  const { inventory, reader, clock } = run
  if (isSecondMove(run))
    return [
      looked.warns(
        "the cluster was already on Cilium when this run began, so it stays on Cilium. The rollback removes the service cni-migrate-handover and flannel's bridge, and restarts Cilium's agents",
      ),
    ]
  const deletesPools = undone.some(({ operation }) => operation === poolsCreated.name)
  if (!needsLook(undone) && !deletesPools) return []
  const restartsK3s = flagsSetBy(undone).length > 0
  // Before the commit, flannel has never stopped, and the way back to it is urgent.
  const isLate = endsCommit(undone) || (undone.some(undoRemovesCilium) && (restartsK3s || state.finished !== null))
  // The undo of a failed stage waits for nothing.
  const undoesStages =
    isAtRest(state) &&
    !isLate &&
    !beginsWithSwitch(state) &&
    !undone.some(undoRemovesCilium) &&
    undone.some(undoWritesValues)
  const readsRules = restartsK3s || isLate || undoesStages
  const asked = inventory.nodes.filter(({ name, role }) => !down?.includes(name) && (readsRules || role === 'server'))
  const restarted = nodesWhosePodsRestart(undone)
  const restartsPods = restarted.length > 0 && hasWorked(state)
  const checksK3s = restartsK3s && goalOfRun(run, to) === null
  const rebootsMatter = isLate && run.facts.kube.pods.some(hasBandwidthLimit)
  const families = [
    'k3s',
    'unit',
    ...(readsRules ? ['netfilter'] : []),
    ...(restartsK3s ? ['network'] : []),
    ...(beginsWithSwitch(state) ? [] : ['manifests']),
    ...(restartsPods || checksK3s ? ['host', 'logins'] : rebootsMatter ? ['host'] : []),
  ]
  const isTakenOver = run.facts.moveStart !== undefined && !beginsWithSwitch(state)
  const reading = readWhatAnswers(
    reader,
    families,
    isLate || deletesPools || isTakenOver ? ['balancers'] : [],
    asked.map(({ name }) => name),
    run,
  )
  const now = await (down === null && beginsWithSwitch(state) ? within(clock, urgentPatienceMs, reading) : reading)
  if (now === null)
    return [
      looked.unsure(
        'the cluster is slow to answer, so the rollback switches to flannel first. The rollback checks the cluster before it changes Cilium or K3s',
      ),
    ]
  const found = rollbackFits(knownRun(run, state), now, undone)
  // The commit may have begun and not yet changed K3s' flags.
  const isOnCilium = isMigrated(now) || (endsCommit(undone) && now.installation?.decision === 'cilium')
  if (now.kube.reachable)
    return [
      ...found,
      ...(checksK3s ? k3sStaysTheSame(now) : []),
      ...podsSurviveRestart(now, restarted, restartsPods),
      ...(restartsPods ? restartsHarmNothing(run.facts, now) : []),
      ...(isLate && isOnCilium
        ? addedSinceKept(knownRun(run, state), now, undone)
        : beginsWithSwitch(state) || endsCommit(undone)
          ? newPoliciesDiffer(knownRun(run, state), now)
          : []),
      ...(undoesStages ? [tunnelComesBack, clientsStaySeen, builtSinceKept] : []).flatMap((check) =>
        check(knownRun(run, state), now, undone),
      ),
      ...(deletesPools && !isLate ? newAddressesEnd(knownRun(run, state), now, undone) : []),
    ]
  const unread = `somebody may have changed Cilium, and migrate could not read the API: ${now.kube.error}`
  const stopped = Object.values(now.nodes).filter(({ unit }) => unit.role === 'server' && unit.mainPid === 0)
  const starts = stopped.map(
    ({ name, unit }) =>
      `on ${name}: systemctl start --no-block ${unit.name}, and if it fails: journalctl -u ${unit.name}`,
  )
  const off = inventory.nodes.filter(({ name, role }) => role === 'server' && down?.includes(name))
  const fix =
    [...off.map(({ name }) => `bring back ${name}`), ...starts].join('; ') ||
    'bring the API back first: docs/recovery.md#the-api-is-down'
  // A run that has not ended may be why: then its rollback brings the API back.
  return [...found, state.finished === null ? looked.unsure(unread) : looked.unknown(unread, fix)]
}

/** Whether a rollback would first switch the pods back to flannel, which is urgent. */
export const beginsWithSwitch = (state: RunState): boolean => isInForce(state, 'switch') && !isInForce(state, 'commit')

/**
 * @param down as for `rollbackFindings`
 * @returns what the person should know before they confirm it
 * @throws BlockedError
 */
export async function checkRollback(
  run: RunOnCluster,
  state: RunState,
  intents: readonly IntentState[],
  down: readonly string[] | null,
  to: string | null,
): Promise<Finding[]> {
  const all = changesOf(run.plan, intents)
  // Once the pods are on flannel, a rollback that removes Cilium writes no values any more.
  const removes = all.some(undoRemovesCilium) || !isInForce(state, 'cilium-beside')
  const isRemoving = removes && state.steps.has('switch') && !isInForce(state, 'switch')
  const undone = isRemoving ? all.filter((one) => !undoWritesValues(one)) : all
  const found = await rollbackFindings(run, state, undone, down, to)
  const findings = found.map((one) => withAccepted(one, run.inventory.accept))
  const isLate = state.finished !== null && undone.some(undoRemovesCilium)
  const next = [
    'Fix these findings, and then repeat the command',
    ...(beginsWithSwitch(state) ? ['To switch back to flannel now: migrate rollback --to before-switch'] : []),
    ...(isLate
      ? ['Or return to flannel with a new run, which restarts every pod: migrate plan --runbook cilium-to-flannel']
      : []),
  ]
  refuseBlocking(findings, 'the rollback', next.join('. '))
  return findings
}
