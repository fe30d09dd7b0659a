import { randomBytes } from 'node:crypto'
import { runbookOf } from '../../runbooks/runbooks.ts'
import { toolVersion } from '../base/version.ts'
import type { Facts } from '../cluster/facts/facts.ts'
import { comparePolicies, type PolicyComparison } from '../cluster/policies/compare.ts'
import { ciliumWith } from '../cluster/policies/enforcers.ts'
import type { Plan } from '../engine/model.ts'
import { type PlanFile, readPlanFile } from '../engine/plan-file.ts'
import { plan as makePlan } from '../engine/planner.ts'
import type { Inventory } from '../inventory/schema.ts'
import { inventoryDigest, OtherReleaseError, planAgain } from '../run/plan-check.ts'
import { paramsOf, type RunbookFlags } from './runbook-options.ts'
import type { Terminal } from './terminal.ts'

/** Reads the facts that this runbook is planned from. Some runbooks are made for nodes that do not answer. */
export async function readFacts(inventory: Inventory, terminal: Terminal, { runbook }: RunbookFlags): Promise<Facts> {
  const { openForReading } = await import('./session.ts')
  const { readForPlan } = await import('../run/open-run.ts')
  await using cluster = openForReading(inventory, terminal)
  const { unsettled } = runbookOf(runbook, inventory)
  return await readForPlan(cluster.reader, unsettled === undefined ? 'all' : 'answering')
}

/** Makes a plan from facts, without the cluster. */
export function planFrom(facts: Facts, inventory: Inventory, flags: RunbookFlags): Plan {
  const now = new Date()
  return makePlan(runbookOf(flags.runbook, inventory), paramsOf(flags), facts, {
    id: timeId(now),
    createdAt: now.toISOString(),
    toolVersion: toolVersion(),
    cluster: inventory.cluster.name,
    inventoryDigest: inventoryDigest(inventory),
  })
}

export async function planNow(inventory: Inventory, terminal: Terminal, flags: RunbookFlags): Promise<PlanFile> {
  const facts = await readFacts(inventory, terminal, flags)
  return { plan: planFrom(facts, inventory, flags), facts }
}

/** What Cilium does with the policies that kube-router enforces today. null: the plan does not move between them. */
export const policiesAfter = (plan: Plan, facts: Facts, { cilium }: Inventory): PolicyComparison | null =>
  plan.runbook.startsWith('k3s-flannel-to-cilium') ? comparePolicies(facts, ciliumWith(cilium)) : null

/** Reads a plan file, to show it. One of another release is shown as it was written, with why it can't be run. */
export async function readPlanToShow(
  path: string,
  inventory: Inventory,
): Promise<{ plan: Plan; cannotRun?: OtherReleaseError }> {
  const file = await readPlanFile(path)
  try {
    return planAgain(path, file, inventory, toolVersion())
  } catch (error) {
    if (error instanceof OtherReleaseError) return { plan: file.plan, cannotRun: error }
    throw error
  }
}

/** Reads a plan file, to approve or to run it. @throws InputError when it does not show exactly what it would do */
export const readPlan = async (path: string, inventory: Inventory): Promise<PlanFile> =>
  planAgain(path, await readPlanFile(path), inventory, toolVersion())

/** `20261121-220003-4f3a`: sorts by time, and differs within one second. */
export function timeId(time: Date): string {
  const [date = '', clock = ''] = time.toISOString().slice(0, 19).replaceAll(/[-:]/g, '').split('T')
  return `${date}-${clock}-${randomBytes(2).toString('hex')}`
}
