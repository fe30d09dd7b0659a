import type { Command } from 'commander'
import { BlockedError, exitCodes, InputError } from '../base/errors.ts'
import { printedJson } from '../base/visible.ts'
import { execute } from '../engine/execute.ts'
import { linesOf } from '../engine/gate-step.ts'
import { isBlocking, type Plan } from '../engine/model.ts'
import { openRunStore } from '../engine/run-store.ts'
import { planText } from '../report/plan-text.ts'
import { commonOptions, inventoryOf, requireAnswers } from './call.ts'
import { drive } from './driving.ts'
import type { DriveFlags } from './options.ts'
import { planNow, readPlan, timeId } from './planning.ts'
import type { RunbookFlags } from './runbook-options.ts'

interface RunFlags extends DriveFlags, RunbookFlags {
  verbose?: true
}

export async function run(planPath: string | undefined, flags: RunFlags, self: Command): Promise<void> {
  const options = commonOptions(self)
  requireAnswers(flags, options, 'run')
  const { json, terminal } = options
  const { verbose = false } = flags
  const inventory = inventoryOf(options, true)
  if (inventory.approvals !== undefined && planPath === undefined) {
    throw new InputError(`${inventory.file} demands approved plans. Nothing was changed`, {
      next: 'Save a plan: migrate plan -o plan.json. Then, for each approval: migrate approve plan.json',
    })
  }
  const file = planPath === undefined ? await planNow(inventory, terminal, flags) : await readPlan(planPath, inventory)

  refuseBlocked(file.plan)
  if (inventory.approvals !== undefined && planPath !== undefined) {
    const { requireApprovals } = await import('../run/approvals.ts')
    const approvers = await requireApprovals(planPath, file.plan, inventory.approvals)
    if (!json) process.stdout.write(`Approved by ${approvers.join(', ')}\n`)
  }

  const store = await openRunStore(inventory.stateDir, inventory.cluster.name)
  const saved = await store.savePlan(file)
  if (json) process.stdout.write(printedJson({ kind: 'planned', planId: file.plan.id, file: saved }))
  else
    process.stdout.write(
      `${planText(file.plan, { ...terminal, verbose })}\nSaved the plan, with every change, in ${saved}\n`,
    )
  if (file.plan.steps.length === 0) return
  const run = await store.createRun(timeId(new Date()), file)
  const end = await drive(inventory, options, flags, run, file, (context) => execute(context))
  // The cluster works, but it was not migrated. A script must not go on.
  if (end === 'rolled-back') process.exitCode = exitCodes.failed
}

/** Refuses before anything is locked or written. The run's own checks would find the same later. */
function refuseBlocked({ id, findings }: Plan): void {
  const blocking = findings.filter(isBlocking)
  if (blocking.length === 0) return
  throw new BlockedError(`plan ${id} is blocked. Nothing was changed:\n${linesOf(blocking).join('\n')}`, {
    next: 'Fix these findings, then check again: migrate preflight',
  })
}
