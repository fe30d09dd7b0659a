/** A cluster, and its owner's machine with the inventory and all runs. */

import { exitCodes, FailedError, InputError, MigrateError } from '../../../src/base/errors.ts'
import { finishAfter, resume } from '../../../src/engine/execute.ts'
import type { Finding } from '../../../src/engine/model.ts'
import { amongOthers } from '../../../src/engine/next-commands.ts'
import { StoppedError } from '../../../src/engine/operator.ts'
import { rollback } from '../../../src/engine/rollback.ts'
import { verification, verifiedFamilies } from '../../../src/evidence/diagnosis/verification.ts'
import type { Inventory } from '../../../src/inventory/schema.ts'
import { forEngine } from '../../../src/library/for-engine.ts'
import { isInPlace, isUnderWay, stepNamed } from '../../../src/moves/checkpoints.ts'
import { stageAtRest } from '../../../src/moves/stages/failed.ts'
import { admit } from '../../../src/run/jobs.ts'
import { readForPlan } from '../../../src/run/open-run.ts'
import { type Choice, choose, planFrom, withOwnReads } from '../../../src/run/planning.ts'
import { chooseRollback, type NothingToUndo, wayToFlannel } from '../../../src/run/rollback-runs.ts'
import type { RunbookFile } from '../../../src/run/runbook-file.ts'
import { resumeMove } from '../../../src/run/take-over-plan.ts'
import { copyOf } from '../copy.ts'
import { accessOf, contextOf, type RunOf, readerOf, unattended } from '../operator/context.ts'
import { type Disk, emptyDisk } from '../operator/disk.ts'
import { Killed } from '../operator/process.ts'
import { type Alter, runState, unaltered } from '../play.ts'
import type { Simulation } from '../simulation.ts'
import { takeOver } from '../take-over.ts'

interface Run {
  of: RunOf
  disk: Disk
  alter: Alter
}

/** A repair that a test takes out of the product. */
export interface Mistake {
  choice?(choice: Choice, inventory: Inventory): Choice
  context?: Alter
}

export class Site {
  simulation: Simulation
  inventory: Inventory
  /** The newest first. */
  runs: Run[] = []
  /** The runbook that the inventory names. */
  own: RunbookFile | undefined
  /** plan.json */
  saved: Omit<RunOf, 'runId'> | undefined
  /** Cilium's values before the owner first changed them. */
  valuesLeft: object | undefined
  mistake: Mistake = {}
  operator = unattended('stop')
  /** What the last command threw, also if it only stopped as asked. */
  thrown: unknown
  /** What the last `rollback` said, if it had nothing to undo. */
  nothingToUndo: NothingToUndo | undefined
  /** What the last `verify` found. */
  verified: Finding[] = []
  /** Called where the command line shows the preview of a rollback. */
  preview: ((context, rollback) => Promise<void>) | undefined

  constructor(simulation: Simulation, inventory: Inventory) {
    this.simulation = simulation
    this.inventory = inventory
  }

  get state() {
    return this.simulation.state
  }

  fork(): Site {
    const runs = this.runs.map((run) => ({ ...run, disk: copyOf(run.disk) }))
    return Object.assign(new Site(this.simulation.fork(), this.inventory), { runs, saved: this.saved, own: this.own })
  }

  /** @param line what follows `migrate`. @returns null, or the error with its advice */
  async type(line: string): Promise<string | null> {
    return (await this.exit(line)).error
  }

  /** The same with its exit code, which a killed command lacks. */
  async exit(line: string): Promise<{ code: number | 'killed'; error: string | null }> {
    const [verb, word] = line.split(' ')
    const flags = Object.fromEntries([...line.matchAll(/--(\S+) (\S+)/g)].map(([, key, value]) => [key, value]))
    const { runbook, until, ...options } = flags
    this.thrown = undefined
    try {
      if (verb === 'run') await this.#run(word === 'plan.json' ? this.saved : await this.plan(runbook, options), until)
      else if (verb === 'verify') await this.#verify()
      else await this.#goOn(verb, until, flags.to)
      return { code: exitCodes.done, error: null }
    } catch (error) {
      this.thrown = error
      if (error instanceof StoppedError && error.message.endsWith('as asked'))
        return { code: error.exitCode, error: null }
      if (error instanceof MigrateError)
        return { code: error.exitCode, error: `${error.message}\nnext: ${error.context.next}` }
      if (error instanceof Killed) return { code: 'killed', error: 'killed' }
      throw error
    }
  }

  async plan(runbook?: string, options = {}) {
    const { inventory, own } = this
    const choice = own
      ? { runbook: forEngine(own.runbook, inventory), own, options }
      : await choose(inventory, runbook, options)
    const facts = await this.#process(async (process) => {
      const cluster = { ...accessOf(process, inventory), reader: readerOf(process, inventory) }
      const planned = await readForPlan(cluster.reader, 'all')
      const read = this.simulation.baseline ? await cluster.reader.read(['baseline'], [], planned) : planned
      return own ? await withOwnReads(read, choice, cluster, 'all') : read
    })
    const plan = planFrom(facts, inventory, this.mistake.choice?.(choice, inventory) ?? choice)
    return { inventory, facts, plan, ...(own && { own }) }
  }

  async #run(planned, until) {
    if (planned === undefined) return
    await admit(planned.inventory, {}, planned, undefined, until)
    await this.#makeWay(planned.plan)
    if (planned.plan.steps.length === 0) return
    this.saved = planned
    const runId = `20260101-200000-${(this.state.lastId % 0x10000).toString(16).padStart(4, '0')}`
    this.runs.unshift({ of: { ...planned, runId }, disk: emptyDisk(), alter: unaltered })
    await this.#work(this.runs[0], (context) => resume(context, until))
  }

  /** As makeWayJob, which needs real files. */
  async #makeWay(next) {
    const [run] = this.runs
    const stage = run && next.runbook === run.of.plan.runbook && stageAtRest(run.of.plan, await runState(run))
    if (stage && run.of.plan.inventoryDigest !== next.inventoryDigest)
      await this.#work(run, (context) => finishAfter(context, stage, 'the values have changed'))
  }

  async #verify() {
    const record = this.runs.map(({ disk }) => disk.files['records/before.json']).find(Boolean)
    if (record === undefined) return
    const before = JSON.parse(record.text)
    const now = await this.#process((one) =>
      readerOf(one, this.inventory).read(verifiedFamilies(), 'all', null, { before }),
    )
    this.verified = verification(this.inventory, before, now)
  }

  /** The choice of the run is that of src/run/run-to-go-on.ts, which needs real files. */
  async #goOn(verb, until, named) {
    const stored = await Promise.all(this.runs.map(async (run) => ({ ...run, ...run.of, state: await runState(run) })))
    const runs = amongOthers(stored)
    const read = async ({ of }: Run) => of
    const way = await wayToFlannel(runs, read)
    const choice = verb === 'rollback' ? await chooseRollback(runs, read, named) : undefined
    this.nothingToUndo = choice?.kind === 'nothing-to-undo' ? choice : undefined
    if (choice?.kind === 'nothing-to-undo') return
    const to = choice?.to
    const chosen = choice?.kind === 'run' ? choice : undefined
    let run = choice ? chosen?.run : runs.find(({ state }) => state.next.includes('resume'))
    const later = (chosen?.later ?? run?.state.takesAlong ?? []).map((id) => runs.find(({ runId }) => runId === id))
    const more = this.inventory.nodes.length - (run?.of.inventory.nodes.length ?? 0)
    const isRollback = verb === 'rollback' || run?.state.direction === 'rollback'
    if (isRollback && more < 0) {
      const { nodes, lifeboat, canary } = this.inventory
      run = { ...run, of: { ...run.of, inventory: { ...run.of.inventory, nodes, lifeboat, canary } } }
    }
    if (isRollback && more > 0 && run) {
      const added = this.inventory.nodes.filter(({ name }) => !run.of.inventory.nodes.some((one) => one.name === name))
      run = { ...run, of: { ...run.of, inventory: { ...run.of.inventory, added } } }
    }
    const hasOtherNodes = !isRollback && more !== 0
    if (!run || (hasOtherNodes && isInPlace(run.of.plan) && isUnderWay(run.state))) {
      const taken = await takeOver(this.simulation, {}, this.inventory, false, verb === 'rollback' && !to).catch(
        (error) => {
          if (run || !(error instanceof FailedError)) throw error
          throw new InputError(`there is no such run, and the cluster can't be read: ${error.message}`)
        },
      )
      if (taken === null && choice?.kind === 'cluster') this.nothingToUndo = choice.otherwise ?? undefined
      if (this.nothingToUndo) return
      if (taken === null) throw new InputError('there is no such run')
      run = { of: taken.run, disk: this.simulation.disk, alter: taken.breaking, state: await runState(this.simulation) }
      this.runs = [run]
    }
    const offersFlannel = way !== null
    const work = async (context) => {
      if (verb === 'resume') return await resumeMove(context, run.state, until)
      const kept = to === undefined ? null : stepNamed(run.of.plan.steps, to)
      const taken = later.map(({ runId, plan, state }) => ({ run: { runId }, plan, state }))
      await this.preview?.(context, { plan: run.of.plan, state: run.state, to: kept, later: taken, offersFlannel })
      return await rollback(context, kept)
    }
    await this.#work(run, work, later, offersFlannel)
  }

  #work(run: Run, work, later: Run[] = [], offersFlannel = false) {
    const { simulation, mistake } = this
    return this.#process((process) => {
      const open = ({ of, disk, alter }: Run, others?) => {
        const context = contextOf(process, of, disk, this.operator, undefined, others)
        return (mistake.context ?? unaltered)(alter(context, simulation), simulation)
      }
      return work(open(run, { later: later.map((one) => open(one)), offersFlannel }))
    })
  }

  async #process(work) {
    const end = await this.simulation.drive(() => this.simulation.process('alice', work))
    if (end === 'killed') throw new Killed()
    return end
  }
}
