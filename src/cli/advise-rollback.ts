import { existsSync } from 'node:fs'
import { BlockedError } from '../base/errors.ts'
import type { Inventory } from '../inventory/schema.ts'
import { storeOf } from '../run/jobs.ts'
import { openRollback } from '../run/rollback-unfinished.ts'
import { printNote } from './terminal.ts'

/** Half-way through a rollback, the findings of a move would mislead. Who names a runbook may want one that repairs the cluster. */
export async function adviseRollback(inventory: Inventory, namesRunbook: boolean): Promise<void> {
  const rollback = existsSync(inventory.stateDir) ? await openRollback(await storeOf(inventory)) : null
  if (rollback === null) return
  const [message, next] = ['the rollback of the last run is not finished', `To continue it, run: ${rollback.command}`]
  if (!namesRunbook) throw new BlockedError(`${message}, so no plan was made`, { next })
  printNote(`${message}. ${next}`)
}
