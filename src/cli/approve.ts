import type { Command } from 'commander'
import { InputError } from '../base/errors.ts'
import { StoppedError } from '../engine/operator.ts'
import { planText } from '../report/plan-text.ts'
import { agrees } from '../report/prompts.ts'
import { approve, approversOf, defaultKey } from '../run/approvals.ts'
import { readPlan } from '../run/planning.ts'
import { testedLine } from '../run/tested-line.ts'
import { commonOptions, inventoryOf, printResult, requireAnswers } from './call.ts'
import { namedAgain } from './runbook-options.ts'
import { promptAsk } from './terminal.ts'

export async function approvePlan(
  path: string,
  flags: { key?: string; runbook?: string; yes?: true },
  self: Command,
): Promise<void> {
  const options = commonOptions(self)
  requireAnswers(flags, options, `approve ${path}`)
  const { json, terminal } = options
  const inventory = inventoryOf(options, false)
  const { approvals } = inventory
  if (approvals === undefined) {
    throw new InputError(`${inventory.file} requires no approvals, so there is nothing to sign`, {
      next: 'To require approvals, list who may approve under approvals.keys in the inventory (docs/inventory.md)',
    })
  }
  const { plan, facts } = await readPlan(path, inventory, flags.runbook)
  const tested = testedLine({ plan, facts }, inventory)
  if (!json)
    process.stdout.write(
      `${planText(plan, { ...terminal, verbose: false, tested })}\nEvery change as a diff: migrate plan --show ${path}${namedAgain(flags)} --diff\n`,
    )
  if (!flags.yes && !(await agrees(promptAsk(), 'Approve this plan?', { stop: 'No', go: 'Yes, it may run as shown' })))
    throw new StoppedError('the plan was not approved', {
      next: 'To read every change: migrate plan --show FILE --diff',
    })
  const name = await approve(path, plan, approvals, flags.key ?? defaultKey())
  const approvers = await approversOf(path, plan, approvals)
  printResult(json, { kind: 'approved', planId: plan.id, by: name, approvers, needed: approvals.needed }, () => [
    `Approved as ${name}. ${path} has ${approvers.length} of ${approvals.needed} approvals: ${approvers.join(', ')}`,
  ])
}
