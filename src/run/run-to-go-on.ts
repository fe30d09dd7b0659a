/** The run that `resume` and `rollback` work on: this machine's own, or a take-over of the move that the cluster shows. */
import { FailedError, InputError } from '../base/errors.ts'
import { lacksKeeper } from '../cluster/in-place/newcomers.ts'
import { isBlocking, type Plan } from '../engine/model.ts'
import type { PlanFile } from '../engine/plan-file.ts'
import { openRunStore, type RunFiles, type RunStore, type RunSummary } from '../engine/run-store.ts'
import type { RunState } from '../engine/state.ts'
import { type OpenedInventory, packedChart } from '../inventory/load.ts'
import type { Inventory } from '../inventory/schema.ts'
import { fileOfRun } from './chosen-runbook.ts'
import type { Person } from './connections.ts'
import { changedKeys, isOfNodes, plannedNodes, withPlannedNodes } from './inventory-edits.ts'
import { inventoryToGoOn } from './kept-files.ts'
import { buildForTakeOver } from './needed-builds.ts'
import { isInPlace, isUnderWay } from './open-run.ts'
import { continuedPlan, otherInventory } from './plan-check.ts'
import type { RunbookFile } from './runbook-file.ts'
import { inheritedRun, readTakeOver, type Succession, successionOf } from './take-over.ts'
import type { TakeOver } from './take-over-plan.ts'

export interface RunToGoOn {
  inventory: Inventory
  run: RunFiles
  file: PlanFile
  own: RunbookFile | undefined
  /** As this release carries it on. */
  plan: Plan
  state: RunState
  /** Of a run that has taken another over. */
  succession?: Succession
  /** Only when it does so now: what a person must see first. `isOwn`: this machine has the folder of the run so far. */
  takesOver?: TakeOver & { state: RunState; isOwn: boolean }
  begin<Result>(work: () => Promise<Result>): Promise<Result>
}

/**
 * @param found this machine's run. Or the error, if it has none and the cluster shows no move either
 * @param named a corrected runbook file
 */
export async function runToGoOn(
  opened: OpenedInventory,
  person: Person,
  found: RunSummary | InputError,
  direction: RunState['direction'],
  named: string | undefined,
): Promise<RunToGoOn> {
  const store = await openRunStore(opened.stateDir, opened.cluster.name)
  if (found instanceof InputError) return await fromCluster(opened, person, store, found)
  const { runId, state } = found
  const run = await store.openRun(runId)
  const file = await run.plan()
  const written = await inventoryToGoOn(opened, run, file, { direction, state, note: person.note })
  const isUnedited = written.digests.includes(file.plan.inventoryDigest)
  const keys = isUnedited ? [] : changedKeys(opened, written, run, file)
  if (keys === null) throw otherInventory(file.plan, written, [])
  const followsNodes = isInPlace(file.plan) && isUnderWay(state) && file.plan.source === undefined
  const hasOtherNodes = followsNodes && keys.some((key) => key.startsWith('nodes'))
  const refused = hasOtherNodes ? keys.filter((key) => !isOfNodes(key)) : keys
  if (refused.length > 0) throw otherInventory(file.plan, written, refused)

  const hasAllNodes = plannedNodes(file).every(({ name, address }) =>
    written.nodes.some((node) => node.name === name && node.address === address),
  )
  // A node that has only joined needs nothing from a rollback, and the switch back is urgent.
  const mustPlanAgain = hasOtherNodes && (direction === 'forward' || !hasAllNodes)
  if (mustPlanAgain || (followsNodes && direction === 'forward' && waitsForNewNode(file.plan, state))) {
    const takeOver = await readTakeOver(written, person, store, found)
    if (takeOver !== null && (mustPlanAgain || takeOver.move.newNodes.length > 0))
      return await takingOver(takeOver, written, person, store, found)
    if (mustPlanAgain) throw otherInventory(file.plan, written, keys)
  }
  const fitting = isUnedited ? written : withPlannedNodes(written, file, hasOtherNodes)
  const { inventory = fitting, ...succession } = successionOf(run, fitting) ?? {}
  const own = await fileOfRun(run, file.plan, named, person.note)
  const plan = continuedPlan(file, inventory, own)
  return { inventory, run, file, own, plan, state, ...succession, begin: (work) => work() }
}

/** A node that was replaced under its name changes nothing in the inventory, and neither does mending what blocked a new one. */
const waitsForNewNode = ({ findings }: Plan, { stopped }: RunState): boolean =>
  findings.some(isBlocking) || stopped?.includes(lacksKeeper) === true

async function fromCluster(
  opened: OpenedInventory,
  person: Person,
  store: RunStore,
  none: InputError,
): Promise<RunToGoOn> {
  const { chart: named } = opened.named
  const chart = 'path' in named ? packedChart(named.path) : named
  if (opened.with({ chart }).cilium.move.kind !== 'in-place') throw none
  const written = opened.with({ chart, wanted: opened.readValuesFile() })
  const takeOver = await readTakeOver(written, person, store).catch((cause: unknown) => {
    if (!(cause instanceof FailedError)) throw cause
    const { next = 'Taking a move over needs every node and the API: docs/recovery.md#from-another-machine' } =
      cause.context
    throw new InputError(`${none.message}, and the cluster can't be read: ${cause.message}`, { next }, cause)
  })
  if (takeOver === null) throw new InputError(`${none.message}, and no move in place is under way`, none.context)
  return await takingOver(takeOver, written, person, store)
}

async function takingOver(
  takeOver: TakeOver,
  written: Inventory,
  { note }: Person,
  store: RunStore,
  earlier?: RunSummary,
): Promise<RunToGoOn> {
  const { inventory, plan, facts } = takeOver
  const { begin, ...run } = await inheritedRun(store, written, takeOver, earlier)
  return {
    ...run,
    inventory,
    file: { plan, facts },
    own: undefined,
    plan,
    takesOver: { ...takeOver, state: run.state, isOwn: earlier !== undefined },
    async begin(work) {
      await buildForTakeOver(facts, note)
      return await begin(work)
    },
  }
}
