import { isDeepStrictEqual } from 'node:util'
import type { Command } from 'commander'
import { exitCodes, InputError } from '../base/errors.ts'
import type { Inventory } from '../inventory/schema.ts'
import { trialStep } from '../moves/checkpoints.ts'
import { planText } from '../report/plan-text.ts'
import { runbookOfPlan } from '../run/chosen-runbook.ts'
import { admit, makeWayJob, refuseUnsaved, runJob, storeOf, supersedeEnded } from '../run/jobs.ts'
import { choose, type Planned, planNow, readPlan } from '../run/planning.ts'
import { testedLine } from '../run/tested-line.ts'
import { refuseUnjudged } from '../run/timed-trial.ts'
import { acceptAll, driveAsking } from './accepting.ts'
import { adviseRollback } from './advise-rollback.ts'
import { commonOptions, inventoryOf, inventoryOfRuns, printResult, requireAnswers } from './call.ts'
import { drive } from './driving.ts'
import { optionsOf } from './runbook-options.ts'
import { personAt } from './terminal.ts'
import { driveThroughTrial, type TrialFlags } from './timed-trial.ts'

interface RunFlags extends TrialFlags {
  verbose?: true
}

export async function run(planPath: string | undefined, flags: RunFlags, self: Command): Promise<void> {
  const options = commonOptions(self)
  await supersedeEnded(options.inventoryFile, options, 'run')
  requireAnswers(flags, options, 'run')
  const { json, terminal } = options
  const { verbose = false } = flags
  const inventory = inventoryOf(options, true)
  refuseUnsaved(inventory, planPath)
  if (planPath === undefined && flags.breakLock === undefined)
    await adviseRollback(inventory, flags.runbook !== undefined)
  const planned =
    planPath === undefined
      ? await planNow(inventory, personAt(terminal), await choose(inventory, flags.runbook, optionsOf(self)))
      : await readPlan(planPath, inventory, flags.runbook)
  refuseOtherOptions(planned, inventory, optionsOf(self))
  const { plan, facts } = planned
  const head = 'The run would do harm that the inventory does not accept. Nothing was changed yet.'
  // The questions may have taken long, so the cluster is read again.
  if (planPath === undefined && (await acceptAll(head, plan.findings, options, flags)))
    return await run(planPath, flags, self)

  const approvers = await admit(inventory, personAt(terminal), planned, planPath, flags.until)
  if (plan.steps.length > 0) refuseUnjudged(plan, flags)
  if (approvers.length > 0 && !json) process.stdout.write(`Approved by ${approvers.join(', ')}\n`)
  const saved = await (await storeOf(inventory)).savePlan({ plan, facts })
  printResult(json, { kind: 'planned', planId: plan.id, file: saved }, () => [
    `${planText(plan, { ...terminal, verbose, tested: testedLine(planned, inventory) })}\nSaved the plan, with every change, in ${saved}`,
  ])
  const earlier =
    flags.breakLock === undefined ? await makeWayJob(inventoryOfRuns(options, true), personAt(terminal), plan) : null
  if (earlier !== null && (await drive(earlier, options, flags)) === 'rolled-back') {
    process.exitCode = exitCodes.failed
    return
  }
  if (earlier !== null) await supersedeEnded(options.inventoryFile, options, 'run')
  if (plan.steps.length === 0) return
  if (flags.trialFor !== undefined)
    return await driveThroughTrial(await runJob(inventory, planned, trialStep), options, flags, flags.trialFor)
  const end = await driveAsking(await runJob(inventory, planned, flags.until), options, flags)
  // The cluster works, but it was not migrated. A script must not go on.
  if (end === 'rolled-back') process.exitCode = exitCodes.failed
}

/** What runs is the plan. Who types other options expects something else. */
function refuseOtherOptions({ plan, own }: Planned, inventory: Inventory, given: object): void {
  const { parseParams } = runbookOfPlan(plan, inventory, own)
  if (isDeepStrictEqual(parseParams({ ...Object(plan.params), ...given }), parseParams(plan.params))) return
  throw new InputError(`plan ${plan.id} was made with other options. Nothing was changed`, {
    next: "Leave out the runbook's options, because the plan already has its own. To use your options, make a new plan: migrate plan",
  })
}
