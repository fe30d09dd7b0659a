import type { Command } from 'commander'
import { InputError } from '../base/errors.ts'
import { StoppedError } from '../engine/operator.ts'
import { type RollbackStep, rollback, rollbackSteps } from '../engine/rollback.ts'
import { openRunStore } from '../engine/run-store.ts'
import { toRollBack } from '../engine/ways-on.ts'
import { confirmsRollback } from '../report/prompts.ts'
import { rollbackText } from '../report/rollback-text.ts'
import { continuedPlan } from '../run/plan-check.ts'
import { refuseNewNodes, removesCilium } from '../run/rollback-check.ts'
import { commonOptions, inventoryOf, requireAnswers } from './call.ts'
import { drive } from './driving.ts'
import type { DriveFlags } from './options.ts'
import { promptAsk } from './terminal.ts'

interface RollbackFlags extends DriveFlags {
  to?: string
}

export async function rollBack(flags: RollbackFlags, self: Command): Promise<void> {
  const options = commonOptions(self)
  requireAnswers(flags, options, 'rollback')
  const { json } = options
  const inventory = inventoryOf(options, true)
  const store = await openRunStore(inventory.stateDir, inventory.cluster.name)
  const newest = toRollBack(await store.runs())
  if (newest === undefined) {
    throw new InputError(`${inventory.cluster.name} has no run in ${store.root} that can be rolled back`, {
      next: 'To see all runs: migrate status',
    })
  }
  const run = await store.openRun(newest.runId)
  const file = await run.plan()
  const to = flags.to ?? null
  const plan = continuedPlan(file, inventory)
  const steps = rollbackSteps(plan, newest.state, to)
  if (!json) process.stdout.write(rollbackText({ ...newest, plan, steps, to }, options.terminal))
  if (!flags.yes) await confirm(steps)
  // One question for the whole rollback: between two steps there is no good place to stop.
  await drive(inventory, options, { ...flags, yes: true }, run, file, async (context) => {
    if (removesCilium(file.plan, steps)) refuseNewNodes(await context.world.look(['kube']), inventory.nodes)
    await rollback(context, to)
  })
}

async function confirm({ length }: readonly RollbackStep[]): Promise<void> {
  const question = length === 1 ? 'Undo this step?' : `Undo these ${length} steps?`
  if (!(await confirmsRollback(promptAsk(new AbortController().signal), question)))
    throw new StoppedError('nothing was rolled back', { next: 'To see what you can do: migrate status' })
}
