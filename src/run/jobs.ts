/**
 * Run, resume and roll back, for the command line and the library alike. Each is first made into a job, which touches no node and
 * can be shown. Then the job is carried out.
 */

import { setMaxListeners } from 'node:events'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { BlockedError, InputError, nullIfFailed } from '../base/errors.ts'
import { hidesValues, refuseBrokenSeals } from '../changes/release/seals.ts'
import { execute, finishAfter, type RunEnd } from '../engine/execute.ts'
import { linesOf } from '../engine/gate-step.ts'
import { isBlocking, type Plan } from '../engine/model.ts'
import { lastInForce, rollbackCommand, rollbackTowards, toListCheckpoints } from '../engine/next-commands.ts'
import { rollback, rollbackSteps } from '../engine/rollback.ts'
import { openRunStore, type RunStore } from '../engine/run-store.ts'
import type { RunState } from '../engine/state.ts'
import type { RollbackStep } from '../engine/undo.ts'
import type { OpenedInventory } from '../inventory/load.ts'
import type { Inventory } from '../inventory/schema.ts'
import { isInPlace, stepNamed } from '../moves/checkpoints.ts'
import { stageAtRest } from '../moves/stages/failed.ts'
import { keepCopy } from './chosen-runbook.ts'
import { connect, connectRun, type Driving, type Person } from './connections.ts'
import { withSpellingsOf } from './earlier-releases/spellings.ts'
import { hasOtherValues } from './inventory-edits.ts'
import { helmsOf, keepDownload } from './kept-download.ts'
import { chartOfRun, keepFiles, releaseOfPlan } from './kept-files.ts'
import { buildFor, buildForRollback } from './needed-builds.ts'
import type { Context } from './open-run.ts'
import { continuedPlan } from './plan-check.ts'
import { type Planned, timeId } from './planning.ts'
import { placeOf } from './rollback-inventory.ts'
import { chooseRollback, type NothingToUndo, plannedRun, toFlannel, wayToFlannelIn } from './rollback-runs.ts'
import { fromCluster, type RunToGoOn, runToGoOn } from './run-to-go-on.ts'
import { resumeMove } from './take-over-plan.ts'

export interface Job extends Omit<RunToGoOn, 'state' | 'begin'> {
  /** The step after which it stops. */
  until?: string | undefined
  later?: readonly RunToGoOn[]
  work(context: Context, person: Person): Promise<RunEnd>
}

export const storeOf = ({ stateDir, cluster }: Pick<Inventory, 'stateDir' | 'cluster'>): Promise<RunStore> =>
  openRunStore(stateDir, cluster.name)

/**
 * Call it before anything can refuse a `run` or `resume`. A script answers their failure with a rollback, and that must not undo
 * a run that has ended before, or that rests between two stages.
 */
export async function supersedeEnded(
  inventoryFile: string,
  options: { stateDir?: string },
  command: 'run' | 'resume',
): Promise<void> {
  const place = placeOf(inventoryFile, options)
  if (place === undefined || !existsSync(join(place.stateDir, place.cluster.name))) return
  const mark = async (store: RunStore): Promise<void> => {
    const last = lastInForce(await store.runs())
    if (last === undefined || last.state.isSuperseded) return
    const rests = async () => stageAtRest((await (await store.openRun(last.runId)).plan()).plan, last.state)
    if (last.state.finished === 'done' || (command === 'run' && (await rests()))) await store.supersede(last)
  }
  // Runs that can't be read can't be rolled back either.
  await storeOf(place).then(mark).catch(nullIfFailed)
}

/**
 * Refuses before anything is locked or written. The run's own checks would find the same later.
 * @param path of the plan's file, beside which its approvals are
 * @returns who has approved it
 */
export async function admit(
  inventory: Inventory,
  person: Person,
  { plan, facts }: Planned,
  path: string | undefined,
  until: string | undefined,
  open: typeof connect = connect,
): Promise<string[]> {
  refuseBlocked(plan, `plan ${plan.id} is blocked`, 'Fix these findings, and then check again: migrate preflight')
  // After the findings: a blocked plan may have only its checks, and so lack the step.
  if (plan.steps.length > 0) lastStep(plan, until)
  refuseUnsaved(inventory, path)
  if (path === undefined) return []
  const { approvals } = inventory
  const approvers = approvals ? await (await import('./approvals.ts')).requireApprovals(path, plan, approvals) : []
  if (releaseOfPlan(plan) !== undefined && hidesValues(inventory, facts)) {
    await using cluster = open(inventory, person, 'read')
    await refuseBrokenSeals(cluster, inventory, facts)
  }
  return approvers
}

function refuseBlocked({ findings }: Plan, what: string, next: string): void {
  const lines = linesOf(findings.filter(isBlocking))
  if (lines.length > 0) throw new BlockedError([`${what}. Nothing was changed:`, ...lines].join('\n'), { next })
}

/** @throws InputError when the inventory demands approvals, and the plan has no file that could be approved */
export function refuseUnsaved({ approvals, file }: Inventory, path: string | undefined): void {
  if (approvals === undefined || path !== undefined) return
  throw new InputError(`${file} demands approved plans. Nothing was changed`, {
    next: 'Save a plan: migrate plan -o plan.json. Then, for each approval: migrate approve plan.json',
  })
}

/** @throws InputError when the plan has no such step */
export function lastStep({ steps }: Plan, until: string | undefined): string | undefined {
  const ids = steps.map(({ stepId }) => stepId)
  const id = until && stepNamed(steps, until)
  if (id === undefined || ids.includes(id)) return id
  throw new InputError(`--until ${until}: the plan has no step with this id. Nothing was changed`, {
    next: `Name one of its steps: ${ids.join(', ')}`,
  })
}

/**
 * An unfinished run keeps its locks, and its own values. If it stands between two stages and the user has changed the values, this
 * job finishes it there. null: there is no such run.
 * @param next the plan for the new values
 */
export async function makeWayJob(inventory: OpenedInventory, person: Person, next: Plan): Promise<Job | null> {
  const store = await storeOf(inventory)
  // An older one has lost its locks.
  const [found] = await store.runs()
  if (!found?.state.next.includes('resume')) return null
  const run = await store.openRun(found.runId)
  const { plan } = await run.plan()
  const stage = stageAtRest(plan, found.state)
  if (stage === undefined || plan.runbook !== next.runbook) return null
  const chart = chartOfRun(inventory.named.chart, run, plan)
  const today = inventory.with({ chart, wanted: inventory.readValuesFile() })
  if (plan.inventoryDigest === next.inventoryDigest && !hasOtherValues(run, today)) return null
  // As a rollback, it needs the settings that the run began with. That they have changed is no news.
  const job = await runToGoOn(inventory, { ...person, note() {} }, found, 'rollback', undefined)
  const why = `the values or the nodes have changed, so run ${found.runId} ends after the stage ${stage}, and a new run applies them`
  return { ...job, work: (context) => finishAfter(context, stage, why) }
}

/** Creates the run's folder. @param planned has been admitted */
export async function runJob(written: Inventory, { own, ...file }: Planned, until: string | undefined): Promise<Job> {
  const inventory = withSpellingsOf(file, written)
  const run = await (await storeOf(inventory)).createRun(timeId(new Date()), file)
  if (own !== undefined) await keepCopy(run, own)
  await keepFiles(run, inventory)
  const plan = continuedPlan(file, inventory, own)
  const last = until && stepNamed(plan.steps, until)
  const work: Job['work'] = async (context, { note }) => {
    const { initialFacts: facts, world } = context
    await buildFor(facts, note)
    await keepDownload({ plan, facts, backups: world.backups, helms: helmsOf(facts, world.nodes) }, note)
    return await execute(context, last)
  }
  return { inventory, run, file, own, plan, work, until: last }
}

/** @param options.runbook a corrected runbook file */
export async function resumeJob(
  inventory: OpenedInventory,
  person: Person,
  { runbook, until }: { runbook?: string | undefined; until?: string | undefined },
): Promise<Job> {
  const store = await storeOf(inventory)
  const unfinished = await store.newestUnfinished()
  const { direction = 'forward', runId } = unfinished?.state ?? {}
  const isForward = direction === 'forward'
  if (until !== undefined && !isForward)
    throw new InputError(`run ${runId} is being rolled back`, { next: 'Leave out --until' })
  if (runbook !== undefined && isForward && inventory.approvals !== undefined) {
    throw new InputError(
      `${inventory.file} demands approved plans, so a run can continue only with the approved runbook`,
      {
        next: 'Leave out --runbook. Or roll back, and have a new plan approved: migrate rollback',
      },
    )
  }
  const none = new InputError(`${inventory.cluster.name} has no unfinished run in ${store.root}`, {
    next: 'To see all runs: migrate status. To start one: migrate run',
  })
  const { begin, state, ...job } = await runToGoOn(inventory, person, unfinished ?? none, direction, runbook)
  if (job.succession && state.direction === 'forward') admitTakeOver(job, unfinished?.state)
  const last = lastStep(job.plan, until)
  const work: Job['work'] = async (context) => {
    const { note } = person
    await (isForward ? buildFor(context.initialFacts, note) : buildForRollback(job.plan, context.initialFacts, note))
    return await begin(() => resumeMove(context, state, last))
  }
  const runs = isForward ? {} : await otherRuns(inventory, person, job, state.takesAlong)
  return { ...job, ...runs, work, until: last }
}

/** Nobody has approved the plan of a take-over, and only its new nodes were checked. */
function admitTakeOver({ inventory, plan }: Pick<Job, 'inventory' | 'plan'>, earlier: RunState | undefined): void {
  const back = 'migrate rollback'
  if (earlier?.direction === 'rollback')
    throw new InputError('the nodes have changed since the rollback began', {
      next: `To continue the rollback, run: ${rollbackTowards(earlier.rollbackTo)}`,
    })
  if (inventory.approvals !== undefined)
    throw new InputError(
      `${inventory.file} demands approved plans, and a take-over from another machine has none. Nothing was changed`,
      {
        next: `Roll back, and have a new plan approved: ${back}`,
      },
    )
  const next = `Fix these findings, and then run: migrate resume. To roll back instead, run: ${back}`
  refuseBlocked(plan, "a new node can't be added to the move", next)
}

/** What a rollback needs to know of other runs than its own. @param ids of the later runs that it undoes too */
async function otherRuns(
  inventory: OpenedInventory,
  person: Person,
  { plan, takesOver }: Pick<Job, 'plan' | 'takesOver'>,
  ids: readonly string[],
): Promise<Pick<Job, 'later' | 'offersFlannel'>> {
  if (takesOver !== undefined) return {}
  const store = await storeOf(inventory)
  const runs = ids.length === 0 ? [] : (await store.runs()).filter(({ runId }) => ids.includes(runId)).toReversed()
  const later: RunToGoOn[] = []
  // That the inventory has changed since is no news.
  for (const run of runs) later.push(await runToGoOn(inventory, { ...person, note() {} }, run, 'rollback', undefined))
  const hasStages = plan.steps.some(({ stage }) => stage !== undefined)
  return { later, offersFlannel: isInPlace(plan) || (hasStages && (await wayToFlannelIn(store)) !== null) }
}

export interface RollbackJob extends Job {
  state: RunState
  steps: readonly RollbackStep[]
  to: string | null
}

/** @param options.to as `chooseRollback` takes it */
export async function rollbackJob(
  inventory: OpenedInventory,
  person: Person,
  { runbook, to: named }: { runbook?: string | undefined; to?: string | undefined },
): Promise<RollbackJob | NothingToUndo> {
  const store = await storeOf(inventory)
  const choice = await chooseRollback(await store.runs(), (run) => plannedRun(store, run), named)
  if (choice.kind === 'nothing-to-undo') return choice
  const { to } = choice
  const none = new InputError(`${inventory.cluster.name} has no run in ${store.root} that can be rolled back`, {
    next: 'To see all runs: migrate status',
  })
  const found =
    choice.kind === 'cluster' && choice.otherwise
      ? ((await fromCluster(inventory, person, { message: choice.otherwise.reason }, 'rollback', to)) ??
        choice.otherwise)
      : await runToGoOn(inventory, person, choice.kind === 'run' ? choice.run : none, 'rollback', runbook, to)
  if ('reason' in found) return found
  const { begin, ...job } = found
  const kept = to === undefined ? null : stepNamed(job.plan.steps, to)
  const others = await otherRuns(inventory, person, job, choice.kind === 'run' ? choice.later : [])
  if (kept !== null && !job.state.checkpoints.includes(kept) && others.offersFlannel && !isInPlace(job.plan))
    throw new InputError(
      `the last run only changed Cilium's values, and has no checkpoint ${to}. Nothing was changed`,
      {
        next: `To undo that run: ${rollbackCommand(job.state)}. To go back to flannel: ${rollbackTowards(toFlannel)}. ${toListCheckpoints}`,
      },
    )
  const steps = rollbackSteps(job.plan, job.state, kept)
  const work: Job['work'] = async (context) => {
    await buildForRollback(job.plan, context.initialFacts, person.note)
    await begin(() => rollback(context, kept))
    return 'rolled-back'
  }
  return { ...job, ...others, steps, to: kept, work }
}

/** Connects, works, and closes everything, also after an error. Throws as the engine's `execute`. */
export async function carryOut(job: Job, person: Person, driving: Driving): Promise<RunEnd> {
  // Every running task listens to these, and Node warns from eleven listeners on.
  setMaxListeners(0, driving.interrupts.stop, driving.interrupts.abort)
  await using opened = await connectRun(job, person, driving)
  return await job.work(opened.context, person)
}
