/** Which runbook a command uses. Code is loaded only from a file that the person named, or from a run's copy of that file. */

import { join } from 'node:path'
import { z } from 'zod'
import { runbooks } from '../../runbooks/runbooks.ts'
import { InputError, messageOf } from '../base/errors.ts'
import { visible } from '../base/visible.ts'
import { writeDurably } from '../engine/durable-file.ts'
import { digestOf } from '../engine/json.ts'
import type { Plan, SourceFile } from '../engine/model.ts'
import { readOwnSaved } from '../engine/own-file.ts'
import type { RunFiles } from '../engine/run-store.ts'
import { isRunbookFile } from '../inventory/runbook-name.ts'
import type { Inventory } from '../inventory/schema.ts'
import { type EngineRunbook, forEngine } from '../library/for-engine.ts'
import type { Runbook } from '../library/runbook.ts'
import { readingFormerOrder } from './earlier-releases/order.ts'
import { defaultRunbookOf, refuseOtherRange } from './moves.ts'
import {
  isUnchanged,
  loadRunbookFile,
  loadRunbookTexts,
  type RunbookFile,
  type RunbookTexts,
  sourceOf,
} from './runbook-file.ts'

/**
 * A built-in runbook.
 * @throws InputError when there is none of that name: a plan may be of another version
 */
export function runbookOf(name: string, inventory: Inventory, begun?: Plan): EngineRunbook {
  const runbook = Object.values(runbooks).find((one) => one.name === name)
  if (runbook !== undefined) return forEngine(runbook as Runbook, inventory, begun)
  throw new InputError(`there is no runbook "${name}"; expected one of ${Object.keys(runbooks).join(', ')}`, {
    next: 'Another version of migrate may have made this plan. If so, use that version.',
  })
}

/** @param named a built-in runbook or a file. Without it: the inventory's, or the default */
export async function chooseRunbook(named: string | undefined, inventory: Inventory) {
  const name = named ?? inventory.runbook ?? defaultRunbookOf(inventory)
  refuseOtherRange(name, inventory)
  if (!isRunbookFile(name)) return { runbook: runbookOf(name, inventory) }
  const own = await loadRunbookFile(name)
  // With inserted steps, a built-in runbook keeps its name and its needs.
  refuseOtherRange(own.runbook.name, inventory)
  return { runbook: forEngine(own.runbook, inventory), own }
}

/** The runbook of a plan. @param own its file, if it has one */
export function runbookOfPlan(
  plan: Plan,
  inventory: Inventory,
  own: RunbookFile | undefined,
  begun?: Plan,
): EngineRunbook {
  if (own !== undefined) return forEngine(own.runbook, inventory, begun)
  if (plan.source === undefined) return readingFormerOrder(plan, runbookOf(plan.runbook, inventory, begun))
  throw unnamedFile(plan)
}

/** The same for a run, which keeps the stages that its plan has. */
export const runbookOfRun = (plan: Plan, inventory: Inventory, own: RunbookFile | undefined): EngineRunbook =>
  runbookOfPlan(plan, inventory, own, plan)

export function unnamedFile(plan: Plan): InputError {
  return new InputError(
    `plan ${plan.id} was made with the runbook file ${entryOf(plan)}. For safety, migrate loads that file only if you name it`,
    {
      next: 'Read that file. If you trust it, add --runbook FILE, or set the key runbook in the inventory',
    },
  )
}

const entryOf = ({ source }: Plan): string => visible(source?.[0]?.path ?? '')

/**
 * The file that a saved plan was made with, if the person has named one.
 * @throws InputError when it is not what the plan was made with
 */
export async function fileOfPlan(
  path: string,
  plan: Plan,
  named: string | undefined,
  inventory: Inventory,
): Promise<RunbookFile | undefined> {
  const name = plan.source === undefined ? named : (named ?? inventory.runbook)
  if (name === undefined || !isRunbookFile(name)) return undefined
  const next = `Make a new plan, with the options that you gave before: migrate plan --runbook ${name} -o ${path}`
  if (plan.source === undefined) throw new InputError(`${path} was not made with the runbook ${name}`, { next })
  const own = await loadRunbookFile(name)
  const changed = changedFile(plan.source, sourceOf(own))
  if (changed === undefined) return own
  throw new InputError(`the runbook has changed since ${path} was made: ${changed} differs. Nothing was changed`, {
    next,
  })
}

function changedFile(planned: readonly SourceFile[], now: readonly SourceFile[]): string | undefined {
  const lacking = (these: readonly SourceFile[], those: readonly SourceFile[]) =>
    these.find((one) => !those.some((other) => digestOf(other) === digestOf(one)))?.path
  return lacking(now, planned) ?? lacking(planned, now)
}

const copyName = 'runbook.json'
const copySchema = z.object({ file: z.string(), texts: z.record(z.string(), z.string()) })

/** A run keeps the text of its runbook: it must be possible to roll it back, whatever becomes of the file. */
export async function keepCopy(run: RunFiles, { file, texts }: RunbookTexts, name = copyName): Promise<void> {
  await writeDurably(join(run.dir, name), `${JSON.stringify({ file, texts }, null, 2)}\n`)
}

/**
 * The file with which a run goes on: its copy.
 * @param named a corrected file to use instead, this once
 */
export async function fileOfRun(
  run: RunFiles,
  plan: Plan,
  named: string | undefined,
  note: (message: string) => void,
): Promise<RunbookFile | undefined> {
  if (plan.source === undefined) {
    if (named === undefined) return undefined
    throw new InputError(`run ${run.runId} uses the built-in runbook ${plan.runbook}, which --runbook cannot replace`, {
      next: 'Leave out --runbook',
    })
  }
  if (named !== undefined) {
    const own = await loadRunbookFile(named)
    if (changedFile(plan.source, sourceOf(own)) === undefined) return own
    const name = `runbook-${digestOf(sourceOf(own)).slice(0, 12)}.json`
    await keepCopy(run, own, name)
    note(
      `${named} differs from the runbook that run ${run.runId} was planned with. Only this command uses it. A copy is kept in ${join(run.dir, name)}`,
    )
    return own
  }
  const copy = readCopy(run, plan)
  if (!isUnchanged(copy))
    note(
      `${copy.file} or one of its imports has changed or is gone. Run ${run.runId} continues with its own copy of these files. To use a corrected file instead, add --runbook FILE`,
    )
  return await loadRunbookTexts(copy)
}

function readCopy(run: RunFiles, plan: Plan): RunbookTexts {
  const path = join(run.dir, copyName)
  const next = `Restore it from a copy, or name the runbook ${entryOf(plan)}: add --runbook FILE`
  const says = (cause: unknown) =>
    `${path}, the run's copy of its runbook, cannot be read: ${cause instanceof z.ZodError ? 'it is damaged' : messageOf(cause)}`
  const copy = readOwnSaved(path, (bytes) => copySchema.parse(JSON.parse(bytes.toString())), says, next)
  if (changedFile(plan.source ?? [], sourceOf(copy)) === undefined) return copy
  throw new InputError(`${path} was changed after it was written`, { next })
}
