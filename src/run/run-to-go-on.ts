/** The run that `resume` and `rollback` work on: this machine's own, or a take-over of the move that the cluster shows. */

import { existsSync } from 'node:fs'
import { FailedError, InputError } from '../base/errors.ts'
import { checkpointName } from '../engine/checkpoint-name.ts'
import { isBlocking, type Plan } from '../engine/model.ts'
import { rollbackCommand, rollbackTowards } from '../engine/next-commands.ts'
import type { PlanFile } from '../engine/plan-file.ts'
import { openRunStore, type RunFiles, type RunSummary } from '../engine/run-store.ts'
import type { RunState } from '../engine/state.ts'
import { type OpenedInventory, packedChart } from '../inventory/load.ts'
import type { Inventory } from '../inventory/schema.ts'
import { traitsOf } from '../library/builtin.ts'
import { beforeSwitch, isInPlace, isOnlySwitched, isUnderWay, stepNamed } from '../moves/checkpoints.ts'
import { lacksKeeper } from '../moves/in-place/newcomers.ts'
import { goalOf } from '../rollback/rounds/goal.ts'
import { fileOfRun } from './chosen-runbook.ts'
import type { Person, RunToConnect } from './connections.ts'
import { withSpellingsOf } from './earlier-releases/spellings.ts'
import { changedKeys, isOfNodes, missingNodes, plannedNodes, withPlannedNodes } from './inventory-edits.ts'
import { inventoryCopyOf, inventoryToGoOn, unlessUnreadable } from './kept-files.ts'
import { continuedPlan, otherInventory } from './plan-check.ts'
import { withSettingsOfRun } from './rollback-inventory.ts'
import { goesByRelease, inheritedRun, readTakeOver, successionOf } from './take-over.ts'
import type { TakeOver } from './take-over-plan.ts'

export interface RunToGoOn extends Omit<RunToConnect, 'later'> {
  /** As this release carries it on. */
  plan: Plan
  state: RunState
  /** Only when it takes another run over now: what a person must see first. `isOwn`: this machine has the folder of the run so far. */
  takesOver?: TakeOver & { state: RunState; isOwn: boolean }
  begin<Result>(work: () => Promise<Result>): Promise<Result>
}

/**
 * @param found this machine's run. Or the error, if it has none and the cluster shows no move either
 * @param named a corrected runbook file
 * @param to the checkpoint that a rollback keeps
 */
export async function runToGoOn(
  opened: OpenedInventory,
  person: Person,
  found: RunSummary | InputError,
  direction: RunState['direction'],
  named: string | undefined,
  to?: string,
): Promise<RunToGoOn> {
  const store = await openRunStore(opened.stateDir, opened.cluster.name)
  const undoesAll = direction === 'rollback' && to === undefined
  if (found instanceof InputError) {
    const taken = await fromCluster(opened, person, found, direction, to)
    if (taken !== null) return taken
    if (inventoryToTakeOver(opened, direction, to) === null) throw found
    throw new InputError(`${found.message}, and no move in place is under way`, found.context)
  }
  const { runId, state } = found
  const run = await store.openRun(runId)
  const file = await run.plan()
  const stored = direction === 'rollback' ? withSettingsOfRun(opened, run, file) : null
  const written = stored ?? (await inventoryToGoOn(opened, run, file, { direction, state, note: person.note }))
  const isUnedited = written.digests.includes(file.plan.inventoryDigest)
  const refusal = (keys: readonly string[]): InputError => {
    const canGoBack = missingNodes(written, file).length === 0 && withSettingsOfRun(opened, run, file) !== null
    return otherInventory(file.plan, written, keys, { next: afterEdit(run, state, keys, canGoBack) })
  }
  // A node that has only joined needs nothing from a rollback, and the switch back is urgent.
  const changed = isUnedited ? [] : stored ? missingNodes(written, file) : changedKeys(opened, written, run, file)
  if (changed === null) throw refusal([])
  const gone = direction === 'rollback' ? nodesGone(written, file, to ?? state.rollbackTo) : []
  const isOfGone = (key: string) => gone.some((name) => [`nodes.${name}`, 'lifeboat', 'canary'].includes(key))
  const keys = changed.filter((key) => !isOfGone(key))
  const followsNodes = isInPlace(file.plan) && isUnderWay(state) && file.plan.source === undefined
  const mustPlanAgain = followsNodes && keys.some((key) => key.startsWith('nodes'))
  const edits = mustPlanAgain ? keys.filter((key) => !isOfNodes(key)) : keys
  // Nobody has approved the inventory of a take-over, which may even have had mistakes.
  const refused = goesByRelease(run) ? edits.filter((key) => key.startsWith('nodes')) : edits
  if (refused.length > 0) throw refusal(refused)
  if (gone.length > 0)
    person.note(`The inventory no longer has ${gone.join(', ')}, so the rollback covers only the other nodes`)
  else if (stored || edits.some((key) => key.startsWith('cilium')))
    person.note(`${opened.file} has changed. Run ${runId} keeps the settings that it began with`)

  if (mustPlanAgain || (followsNodes && direction === 'forward' && waitsForNewNode(file.plan, state))) {
    const takeOver = await readTakeOver(written, person, store, undoesAll, found)
    if (takeOver !== null && (mustPlanAgain || takeOver.move.newNodes.length > 0))
      return await inheritedRun(store, written, takeOver, person, found)
    if (mustPlanAgain) throw refusal(keys)
  }
  const fitting = isUnedited ? written : withPlannedNodes(written, file)
  const { inventory: asTaken = fitting, ...succession } = successionOf(run, fitting) ?? {}
  const inventory = withSpellingsOf(file, gone.length > 0 ? withPlannedNodes(asTaken, file) : asTaken)
  const own = await fileOfRun(run, file.plan, named, person.note)
  const plan = continuedPlan(file, inventory, own)
  return { inventory, run, file, own, plan, state, ...succession, begin: (work) => work() }
}

/** The nodes of the plan that the inventory no longer has, if the rollback can do without them. It asks the API whether they are gone. */
function nodesGone({ nodes }: Inventory, file: PlanFile, to: string | null): string[] {
  const gone = plannedNodes(file).flatMap(({ name }) => (nodes.some((node) => node.name === name) ? [] : name))
  return gone.length > 0 && goalOf(file.plan, to && stepNamed(file.plan.steps, to), traitsOf) !== null ? gone : []
}

function afterEdit(run: RunFiles, state: RunState, keys: readonly string[], canGoBack: boolean): string {
  const copy = inventoryCopyOf(run)
  const back = canGoBack && (isOnlySwitched(state) ? rollbackTowards(beforeSwitch.name) : rollbackCommand(state))
  return [
    'Undo your edit until the run has ended, and repeat the command',
    existsSync(copy) && `The run's copy of the inventory is ${copy}`,
    (keys.length === 0 || keys.some(isOfNodes)) &&
      'If a node has a new address, keep the old address in the inventory, and give the new one as HostName in ~/.ssh/config',
    keys.some((key) => key.startsWith('probes')) && 'To accept the loss of a connection, list it under accept',
    back && `A rollback works in spite of the edit: ${back}`,
  ]
    .filter(Boolean)
    .join('. ')
}

/** A node that was replaced under its name changes nothing in the inventory, and neither does repairing what blocked a new one. */
const waitsForNewNode = ({ findings }: Plan, { stopped }: RunState): boolean =>
  findings.some(isBlocking) || stopped?.includes(lacksKeeper) === true

/** For a machine without the run's folder. null: no move in place is to be looked for. */
export function inventoryToTakeOver(
  opened: OpenedInventory,
  direction: RunState['direction'],
  to: string | undefined,
): Inventory | null {
  const { chart: named } = opened.named
  const chart = 'path' in named ? packedChart(named.path) : named
  // Only a move in place has this checkpoint, whatever the inventory says by now.
  if (checkpointName(to ?? '') !== beforeSwitch.name && opened.with({ chart }).cilium.move.kind !== 'in-place')
    return null
  const wanted = direction === 'rollback' ? unlessUnreadable(opened.readValuesFile) : opened.readValuesFile()
  return opened.with({ chart, wanted })
}

/**
 * null: the cluster shows no move in place that is under way.
 * @param none why this machine has no run to work on
 */
export async function fromCluster(
  opened: OpenedInventory,
  person: Person,
  none: Pick<Error, 'message'>,
  direction: RunState['direction'],
  to: string | undefined,
): Promise<RunToGoOn | null> {
  const written = inventoryToTakeOver(opened, direction, to)
  if (written === null) return null
  const store = await openRunStore(opened.stateDir, opened.cluster.name)
  const undoesAll = direction === 'rollback' && to === undefined
  const takeOver = await readTakeOver(written, person, store, undoesAll).catch((cause: unknown) => {
    if (!(cause instanceof FailedError)) throw cause
    const {
      next = 'Taking over a move from another machine needs every node and the API: docs/recovery.md#from-another-machine',
    } = cause.context
    throw new InputError(`${none.message}, and the cluster can't be read: ${cause.message}`, { next }, cause)
  })
  return takeOver && (await inheritedRun(store, written, takeOver, person))
}
