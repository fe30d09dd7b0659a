/** What a program drives a cluster with. It prints nothing, asks nobody, and handles no signal of the process. */

import { join, resolve } from 'node:path'
import { InputError, messageOf } from '../base/errors.ts'
import { unlessAborted } from '../base/within.ts'
import type { EngineEvent } from '../engine/events.ts'
import { type Finding, isBlocking, type Plan, type PlannedStep } from '../engine/model.ts'
import { type StepAnswer, StoppedError } from '../engine/operator.ts'
import { loadInventory, openInventory } from '../inventory/load.ts'
import type { Inventory } from '../inventory/schema.ts'
import { eventLine, type RunEvent } from '../report/json-renderer.ts'
import { connect, type Person } from '../run/connections.ts'
import {
  admit,
  carryOut,
  type Job,
  makeWayJob,
  resumeJob,
  rollbackJob,
  runJob,
  storeOf,
  supersedeEnded,
} from '../run/jobs.ts'
import { heldLock } from '../run/locks.ts'
import { choose, planNow, readPlan } from '../run/planning.ts'
import { openForRollback } from '../run/rollback-inventory.ts'
import { verifyRun } from '../run/verify.ts'
import { driftOf, outlineOf } from './compare.ts'
import { isConnectionError } from './errors.ts'
import { type Status, statusOf } from './status.ts'

export interface ClusterOptions {
  /** Folder for plans and runs. Default: the inventory's. */
  stateDir?: string
  /** Answers with a key's passphrase or a sudo password. Without it, needing one is an error. */
  askSecret?(prompt: string): Promise<string>
  /** Gets what the command line prints as `note:`. */
  onNote?(message: string): void
}

export interface PlanOptions {
  /** A built-in runbook's name, or a file. Default: the inventory's, or else the move that fits `cilium.podCidr`. */
  runbook?: string
  /** The runbook's options, by the keys of its schema. */
  options?: Readonly<Record<string, unknown>>
}

export interface SavedPlan {
  /** For `run`, and for `migrate approve`. */
  file: string
  /** As `migrate plan --json` prints it. */
  plan: Plan
  /** A finding stops the run before it begins. */
  isBlocked: boolean
  /** These findings. */
  blockers: Finding[]
  /** What it does, without the names, addresses and counts of this cluster. Equal for plans that do the same. */
  outline: string[]
}

interface DriveOptions {
  /** `run`: the file that the plan was made with. `resume`, `rollback`: a corrected file, instead of the run's copy. */
  runbook?: string
  /** Gets the lines of `--json`. The run does not wait for it, and goes on when it throws. */
  onEvent?(event: RunEvent): void
  /** Like the first Ctrl-C: running tasks finish, and no other begins. */
  stop?: AbortSignal
  /** Like the second: the call ends at once, and running tasks are in doubt. */
  abort?: AbortSignal
  /** The nonce of a lock to take over. */
  breakLock?: string
}

export interface RunOptions extends DriveOptions {
  /** Stops at the checkpoint after the step with this id. */
  until?: string
  /** Asked before each step that changes something. Default: `go`. */
  confirm?(step: PlannedStep): StepAnswer | Promise<StepAnswer>
}

export interface RollbackOptions extends DriveOptions {
  /** As `migrate rollback --to`: a step's id, `flannel`, or `before-` and a run's id. */
  to?: string
}

export type RunResult =
  /** `stopped`: by `until`, `confirm`, `stop` or `abort`. It can be resumed or rolled back. */
  | { end: 'finished' | 'stopped' | 'rolled-back'; runId: string }
  /** The plan has no steps, or the rollback has nothing to undo. */
  | { end: 'nothing-to-do'; runId: null }

/** Each method does what the command of its name does. It rejects with a MigrateError that has the command's exit code. */
export interface Cluster {
  /** Reads the cluster, changes nothing on it, and saves the plan in the state folder. */
  plan(options?: PlanOptions): Promise<SavedPlan>
  /** Any difference from the plan blocks the run. */
  run(planFile: string, options?: RunOptions): Promise<RunResult>
  resume(options?: RunOptions): Promise<RunResult>
  rollback(options?: RollbackOptions): Promise<RunResult>
  /** Contacts no node. */
  status(): Promise<Status>
  /** Checks the inventory, and contacts no node. `dir` has the cluster's plans and runs. */
  describe(): { name: string; dir: string }
  /** Reads the cluster, and changes nothing. One line for each difference from the plan, and for each check that blocks now. */
  drift(planFile: string, options?: Pick<DriveOptions, 'runbook'>): Promise<string[]>
  /** Compares with what the newest run recorded. `blockers`: what is worse than before, or can't be read. */
  verify(): Promise<{ findings: Finding[]; blockers: Finding[] }>
  /** The names of the nodes that do not answer over SSH. */
  unreachable(): Promise<string[]>
}

/** The cluster of this inventory. Each call reads the inventory, connects, and closes its connections: there is nothing to close. */
export function openCluster(inventoryFile: string, settings: ClusterOptions = {}): Cluster {
  const file = resolve(inventoryFile)
  const folder = settings.stateDir === undefined ? {} : { stateDir: resolve(settings.stateDir) }
  const read = (): Inventory => loadInventory(file, { checkFiles: true, ...folder })
  const open = (checkFiles = true) => openInventory(file, { checkFiles, ...folder })
  const person: Person = { secrets: { ask: settings.askSecret ?? nobodyToAsk }, note: settings.onNote ?? (() => {}) }
  return {
    async plan({ runbook, options = {} } = {}) {
      const inventory = read()
      const { plan, facts } = await planNow(inventory, person, await choose(inventory, runbook, options))
      const saved = await (await storeOf(inventory)).savePlan({ plan, facts })
      const blockers = plan.findings.filter(isBlocking)
      return { file: saved, plan, isBlocked: blockers.length > 0, blockers, outline: outlineOf(plan, inventory) }
    },
    async run(planFile, options = {}) {
      await supersedeEnded(file, folder, 'run')
      const inventory = read()
      const planned = await readPlan(planFile, inventory, options.runbook)
      await admit(inventory, person, planned, planFile, options.until)
      const earlier = options.breakLock === undefined ? await makeWayJob(open(), person, planned.plan) : null
      const before = earlier && (await drive(earlier, person, options))
      if (before && before.end !== 'finished') return before
      if (before) await supersedeEnded(file, folder, 'run')
      if (planned.plan.steps.length === 0) return { end: 'nothing-to-do', runId: null }
      return await drive(await runJob(inventory, planned, options.until), person, options)
    },
    async resume(options = {}) {
      await supersedeEnded(file, folder, 'resume')
      return await drive(await resumeJob(open(), person, options), person, options)
    },
    async rollback(options = {}) {
      const inventory = await openForRollback(file, folder.stateDir, person)
      const job = await rollbackJob(inventory, person, options)
      return 'reason' in job ? { end: 'nothing-to-do', runId: null } : await drive(job, person, options)
    },
    async status() {
      const inventory = open(false)
      const store = await storeOf(inventory)
      return statusOf(inventory.cluster.name, await store.runs(), (await heldLock(store))?.owner ?? null)
    },
    describe() {
      const { cluster, stateDir } = open(false)
      return { name: cluster.name, dir: join(stateDir, cluster.name) }
    },
    async drift(planFile, { runbook } = {}) {
      const inventory = read()
      const { plan, own } = await readPlan(planFile, inventory, runbook)
      const choice = await choose(inventory, own?.file ?? plan.runbook, Object(plan.params))
      return driftOf(plan, (await planNow(inventory, person, choice)).plan)
    },
    async verify() {
      const { findings } = await verifyRun(read(), person)
      return { findings, blockers: findings.filter(isBlocking) }
    },
    async unreachable() {
      const inventory = open()
      const { chart } = inventory.named
      const unread = 'path' in chart ? { ...chart, sha256: null } : chart
      await using cluster = connect(inventory.with({ chart: unread }), person, 'read')
      const { nodes } = cluster
      const tried = await Promise.allSettled(
        nodes.names.map((name) => nodes.get(name).run({ argv: ['true'], mode: 'read', timeoutMs: 15_000 })),
      )
      const isSilent = (one: (typeof tried)[number]): boolean =>
        one.status === 'rejected' ? isConnectionError(one.reason) : one.value.kind === 'unknown'
      return tried.flatMap((one, index) => (isSilent(one) ? (nodes.names[index] ?? []) : []))
    },
  }
}

async function nobodyToAsk(prompt: string): Promise<string> {
  throw new InputError(`${prompt} is needed`, {
    next: 'Give openCluster the option askSecret. Or load the key into an SSH agent, and let sudo work without a password',
  })
}

async function drive(job: Job, person: Person, options: RunOptions): Promise<RunResult> {
  const { runId } = job.run
  const { onEvent, confirm = () => 'go', breakLock } = options
  const anyOf = (...signals: (AbortSignal | undefined)[]) => AbortSignal.any(signals.flatMap((one) => one ?? []))
  const interrupts = { stop: anyOf(options.stop, options.abort), abort: anyOf(options.abort) }
  const tell = async (event: EngineEvent): Promise<void> => await onEvent?.(eventLine(event, Date.now()))
  try {
    const end = await carryOut(job, person, {
      emit: (event) => void tell(event).catch((error) => person.note(`onEvent threw: ${messageOf(error)}`)),
      operator: {
        confirm: (step) => answerOf(() => confirm(structuredClone(step)), interrupts.stop),
        mayStop: options.confirm !== undefined,
        drift: async () => 'stop',
      },
      interrupts,
      ...(breakLock === undefined ? {} : { breakNonce: breakLock }),
    })
    return { end, runId }
  } catch (error) {
    if (error instanceof StoppedError) return { end: 'stopped', runId }
    throw error
  }
}

/** A stop ends the wait for an answer. The engine would take any word that it does not know for `go`. */
async function answerOf(ask: () => unknown, stop: AbortSignal): Promise<StepAnswer> {
  if (stop.aborted) return 'stop'
  const answer = await unlessAborted(stop, ask(), () => 'stop')
  const known = (['go', 'skip', 'stop', 'rollback'] as const).find((word) => word === answer)
  if (known !== undefined) return known
  throw new InputError(`confirm answered ${String(answer)}`, {
    next: "Make confirm return 'go', 'skip', 'stop' or 'rollback', then resume",
  })
}
