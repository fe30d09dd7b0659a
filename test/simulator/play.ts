import { MigrateError } from '../../src/base/errors.ts'
import { execute, resume } from '../../src/engine/execute.ts'
import { readJournal } from '../../src/engine/journal.ts'
import type { Operator } from '../../src/engine/operator.ts'
import { rollback, rollbackSteps } from '../../src/engine/rollback.ts'
import type { RunContext } from '../../src/engine/session.ts'
import type { RunState } from '../../src/engine/state.ts'
import { foldState } from '../../src/engine/state.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import type { World } from '../../src/model/steps/world.ts'
import { stepNamed } from '../../src/moves/checkpoints.ts'
import type { Base } from './base.ts'
import { contextOf, unattended } from './operator/context.ts'
import { emptyDisk, journalBytes } from './operator/disk.ts'
import type { Simulation } from './simulation.ts'

type Context = RunContext<Facts, World>
/** What may be done to the engine before it is tried: nothing, or a fault planted on purpose (test/simulator/mutants). */
export type Alter = (context: Context, simulation: Simulation) => Context

export const unaltered: Alter = (context) => context

/** How one process of an operator ended. */
export type End = 'finished' | 'rolled-back' | 'killed' | { error: string }

/** The state of the run by its journal, as the next process finds it. */
export async function runState({ disk }: Simulation): Promise<RunState> {
  const bytes = journalBytes(disk)
  return foldState(await readJournal({ name: 'journal', read: async () => bytes, append: never, cut: never }))
}
const never = () => Promise.reject(new Error('only read'))

/** An error may only name a rollback that the plan allows from there on. */
function refuseRuledOut({ run: { plan } }: Base, state: RunState, next: string): void {
  const offered = /migrate rollback(?: --to ([\w-]+))?/.exec(next)
  if (offered === null || state.runId === null) return
  for (const { stepId } of rollbackSteps(plan, state, offered[1] ? stepNamed(plan.steps, offered[1]) : null)) {
    const { undo = {} } = plan.steps.find((step) => step.stepId === stepId) ?? {}
    if ('impossible' in undo) throw new Error(`"${next}" is offered, but ${stepId} can't be rolled back`)
  }
}

/**
 * One process that runs, resumes or rolls back, from its start to its end. What is no MigrateError is a defect and is thrown.
 * @param checkpoint where it stops, in either direction
 */
export async function play(
  simulation: Simulation,
  base: Base,
  what: 'forward' | 'back',
  drift: 'accept' | 'stop',
  alter: Alter,
  checkpoint?: string,
): Promise<End> {
  const { disk } = simulation
  const work = async (context: Context): Promise<'finished' | 'rolled-back'> => {
    if (what === 'forward') {
      const { direction, runId } = await runState(simulation)
      return runId === null || direction === 'forward'
        ? await execute(context, checkpoint)
        : await resume(context, checkpoint)
    }
    await rollback(context, checkpoint ?? null)
    return 'rolled-back'
  }
  try {
    return await simulation.drive(() =>
      simulation.process('alice', (process) =>
        work(alter(contextOf(process, base.run, disk, unattended(drift)), simulation)),
      ),
    )
  } catch (error) {
    if (error instanceof MigrateError) {
      refuseRuledOut(base, await runState(simulation), error.context.next ?? '')
      return { error: error.message }
    }
    throw error
  } finally {
    disk.full = false
  }
}

/** Runs or rolls back to a checkpoint, or else to the end. @returns `arrived`, `killed`, or the error */
export async function arrive(
  simulation: Simulation,
  base: Base,
  what: 'forward' | 'back',
  checkpoint?: string,
  alter: Alter = unaltered,
): Promise<string> {
  const end = await play(simulation, base, what, 'stop', alter, checkpoint)
  if (typeof end === 'string') return end === 'killed' ? end : 'arrived'
  return end.error.includes(`checkpoint ${checkpoint}, as asked`) ? 'arrived' : end.error
}

/** Somebody else, on a machine of their own, who would be let in and then goes away: nothing is to be asked of them. */
export function secondOperator(simulation: Simulation, base: Base): void {
  const disk = emptyDisk()
  const operator: Operator = { confirm: async () => 'stop', drift: async () => 'stop' }
  void simulation
    .process('bob', async (process) => {
      let isIn = false
      // Each time another run: two at a time are not one that takes over from itself.
      const run = { ...base.run, runId: `run-of-bob-${process.id}` }
      const context = contextOf(process, run, disk, operator, (event) => {
        if (event.kind === 'lock-taken') isIn = true
      })
      try {
        await execute(context)
        return 'let in'
      } catch (error) {
        return `${isIn ? 'let in' : 'refused'}: ${error instanceof Error ? error.message : error}`
      }
    })
    .catch(() => undefined)
}
