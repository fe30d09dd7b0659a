import type { Command } from 'commander'
import { exitCodes } from '../base/errors.ts'
import { preflightText } from '../report/findings-text.ts'
import { preflightJson } from '../report/json-reports.ts'
import { choose, planNow } from '../run/planning.ts'
import { commonOptions, inventoryOf, printResult } from './call.ts'
import { optionsOf, type RunbookFlags } from './runbook-options.ts'
import { personAt } from './terminal.ts'

export async function preflight(flags: RunbookFlags & { verbose?: true }, command: Command): Promise<void> {
  const options = commonOptions(command)
  const { json, terminal } = options
  const inventory = inventoryOf(options, true)
  const choice = await choose(inventory, flags.runbook, optionsOf(command))
  const { findings } = (await planNow(inventory, personAt(terminal), choice)).plan
  const report = preflightJson(inventory.cluster.name, findings)
  printResult(json, report, () => preflightText(findings, { ...terminal, verbose: flags.verbose === true }))
  if (report.blocked) process.exitCode = exitCodes.blocked
}
