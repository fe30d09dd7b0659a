import type { Command } from 'commander'
import { InputError } from '../base/errors.ts'
import { resume } from '../engine/execute.ts'
import { openRunStore } from '../engine/run-store.ts'
import { commonOptions, inventoryOf, requireAnswers } from './call.ts'
import { drive } from './driving.ts'
import type { DriveFlags } from './options.ts'

export async function resumeRun(flags: DriveFlags, self: Command): Promise<void> {
  const options = commonOptions(self)
  requireAnswers(flags, options, 'resume')
  const inventory = inventoryOf(options, true)
  const store = await openRunStore(inventory.stateDir, inventory.cluster.name)
  const unfinished = await store.newestUnfinished()
  if (unfinished === null) {
    throw new InputError(`${inventory.cluster.name} has no unfinished run in ${store.root}`, {
      next: 'To see all runs: migrate status. To start one: migrate run',
    })
  }
  const run = await store.openRun(unfinished.runId)
  await drive(inventory, options, flags, run, await run.plan(), (context) => resume(context))
}
