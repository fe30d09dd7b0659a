import { runbookOf } from '../../runbooks/runbooks.ts'
import { parseFacts } from '../collect/schema.ts'
import { differences, type Json } from '../engine/json.ts'
import type { Plan } from '../engine/model.ts'
import type { PlanFile } from '../engine/plan-file.ts'
import { plan as makePlan } from '../engine/planner.ts'
import { InputError, messageOf } from '../errors.ts'
import type { Facts } from '../facts/facts.ts'
import type { Inventory } from '../inventory/schema.ts'

export const inventoryDigest = (inventory: Inventory): string => inventory.digests[0]

/** @throws InputError when the plan was made for another cluster or inventory */
export function refuseOtherInventory(plan: Plan, inventory: Inventory): void {
  const next = {
    next: 'Make a new plan with this inventory: migrate plan. Or use the inventory of the old plan: -i FILE. If only an address is new, keep the old one, and name the new one as its HostName in ~/.ssh/config',
  }
  if (plan.cluster !== inventory.cluster.name) {
    throw new InputError(
      `plan ${plan.id} is for the cluster ${plan.cluster}, and the inventory is for ${inventory.cluster.name}`,
      next,
    )
  }
  if (!inventory.digests.includes(plan.inventoryDigest)) {
    const what = 'path' in inventory.cilium.chart ? `${inventory.file} or its chart file` : inventory.file
    throw new InputError(`the inventory ${what} has changed since plan ${plan.id} was made`, next)
  }
}

/**
 * A plan is an approval: what runs is what was read. A file from someone else could show one thing and do another, with
 * digests that match. So the plan is made again from the file's own facts, and a file that shows anything else is refused.
 * @param path for messages
 * @throws InputError also when the plan is for another inventory, or from another version of migrate
 */
export function planAgain(
  path: string,
  { plan, facts }: PlanFile,
  inventory: Inventory,
  toolVersion: string,
): { plan: Plan; facts: Facts } {
  refuseOtherInventory(plan, inventory)
  const next = `Make a new plan: migrate plan -o ${path}`
  if (plan.toolVersion !== toolVersion) {
    throw new InputError(`${path} was made by migrate ${plan.toolVersion}, and this is ${toolVersion}`, {
      next: `${next}. Or run it with migrate ${plan.toolVersion}`,
    })
  }
  const known = parseFacts(facts, path, next)
  let again: Plan
  try {
    again = makePlan(runbookOf(plan.runbook, inventory), plan.params, known, plan)
  } catch (error) {
    if (error instanceof InputError) throw error
    // These facts never came from a cluster.
    throw new InputError(`no plan can be made from the facts in ${path}: ${messageOf(error)}`, { next }, error)
  }
  const different = differences(asJson(plan), asJson(again))
  const [first] = different
  if (first === undefined) return { plan: again, facts: known }
  const places = different.length === 1 ? 'one place' : `${different.length} places`
  throw new InputError(
    `${path} does not show what it would do. It differs in ${places} from the plan that its facts lead to. The first is ${first.path.replace('$', 'plan')}: ${short(first.before)} instead of ${short(first.now)}`,
    { next: `Someone or something changed this file: find out who gave it to you. ${next}` },
  )
}

/** As a file holds it: without properties that are undefined. */
const asJson = (plan: Plan) => JSON.parse(JSON.stringify(plan)) as Json

function short(value: Json | undefined): string {
  const text = value === undefined ? 'nothing' : JSON.stringify(value)
  return text.length > 60 ? `${text.slice(0, 59)}…` : text
}
