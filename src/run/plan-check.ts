import { InputError, messageOf } from '../base/errors.ts'
import { parseFacts } from '../collect/schema.ts'
import { continued } from '../engine/earlier-releases/steps.ts'
import { isEarlierRelease, isLaterRelease } from '../engine/formats.ts'
import { differences, type Json, shortJson } from '../engine/json.ts'
import type { Plan } from '../engine/model.ts'
import type { PlanFile } from '../engine/plan-file.ts'
import { plan as makePlan } from '../engine/planner.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { firstFew } from '../model/steps/finding.ts'
import { runbookOfPlan, runbookOfRun, unnamedFile } from './chosen-runbook.ts'
import { withSpellingsOf } from './earlier-releases/spellings.ts'
import type { RunbookFile } from './runbook-file.ts'

export const inventoryDigest = (inventory: Inventory): string => inventory.digests[0]

const asItWas = {
  next: 'Use the inventory as it was when the plan was made: -i FILE. Or make a new plan: migrate plan',
}

/** @param keys those that have changed, if that is known */
export function otherInventory(
  plan: Plan,
  { file, cilium: { chart, wanted } }: Inventory,
  keys: readonly string[],
  advice: { next: string } = asItWas,
): InputError {
  const files = [file, 'path' in chart && 'its chart file', wanted && `its values file ${wanted.file}`]
  const what = keys.length > 0 ? file : files.filter(Boolean).join(' or ')
  const where = keys.length > 0 ? `: ${firstFew(keys)}` : ''
  return new InputError(`the inventory ${what} has changed since plan ${plan.id} was made${where}`, advice)
}

/** @throws InputError when the plan was made for another cluster or inventory */
export function refuseOtherInventory(plan: Plan, inventory: Inventory): void {
  if (plan.cluster !== inventory.cluster.name) {
    throw new InputError(
      `plan ${plan.id} is for the cluster ${plan.cluster}, and the inventory is for ${inventory.cluster.name}`,
      asItWas,
    )
  }
  if (!inventory.digests.includes(plan.inventoryDigest)) throw otherInventory(plan, inventory, [])
}

/**
 * A plan is an approval: what runs is what was read. A file from someone else could show one thing and do another, with
 * digests that match. So the plan is made again from the file's own facts, and a file that shows anything else is refused.
 * @param path for messages
 * @param own the runbook file that the person named, whose digests are the plan's
 * @throws OtherReleaseError when another release made it, and this one would plan something else
 * @throws InputError also when the plan is for another inventory
 */
export function planAgain(
  path: string,
  { plan, facts }: PlanFile,
  inventory: Inventory,
  toolVersion: string,
  own?: RunbookFile,
): { plan: Plan; facts: Facts } {
  refuseOtherInventory(plan, inventory)
  const next = `Make a new plan: ${planCommand(plan, path)}`
  const otherRelease = (): OtherReleaseError =>
    new OtherReleaseError(
      `${path} was made by migrate ${plan.toolVersion}, and this is migrate ${toolVersion}, which would not do exactly what that plan shows`,
      { next: inventory.approvals === undefined ? next : `${next}. The new plan needs new approvals` },
    )
  if (isLaterRelease(plan.toolVersion)) throw otherRelease()
  if (plan.source !== undefined && own === undefined) throw unnamedFile(plan)
  const known = parseFacts(facts, path, next)
  let again: Plan
  try {
    again = makePlan(runbookOfPlan(plan, withSpellingsOf({ plan, facts }, inventory), own), plan.params, known, plan)
  } catch (error) {
    if (plan.toolVersion !== toolVersion) throw otherRelease()
    if (error instanceof InputError) throw error
    // These facts never came from a cluster.
    throw new InputError(`no plan can be made from the facts in ${path}: ${messageOf(error)}`, { next }, error)
  }
  // Up to 0.7.0, findings were stored without ids. Approvals and journals have the digest of the plan as it was stored.
  if (plan.findings.every(({ id }) => id === undefined))
    again = { ...again, findings: again.findings.map(({ id: _, ...finding }) => finding) }
  const different = differences(asJson(plan), asJson(again))
  const [first] = different
  if (first === undefined) return { plan: again, facts: known }
  if (plan.toolVersion !== toolVersion) throw otherRelease()
  // The digest leaves out `accept`, which may change while a run has stopped.
  const acceptable = new Set([...plan.findings, ...again.findings].flatMap(({ id, accept }) => (accept ? [id] : [])))
  const others = ({ findings, ...rest }: Plan) => ({
    ...rest,
    findings: findings.filter(({ id }) => !acceptable.has(id)),
  })
  const isOfAccept = differences(asJson(others(plan)), asJson(others(again))).length === 0
  // Nor does it cover maxWaveSize.
  if (isOfAccept || different.every((one) => /^\$\.steps\[\d+\]\.(waves|takesMs|timeoutMs)\b/.test(one.path))) {
    const edited = `${isOfAccept ? 'accept' : 'maxWaveSize'} in ${inventory.file}`
    throw new InputError(`${edited} has changed since ${path} was made, or that plan was edited`, { next })
  }
  // The digest covers the values, and findings also name the file and its lines.
  const { wanted } = inventory.cilium
  if (wanted !== undefined && different.every((one) => one.path.startsWith('$.findings'))) {
    throw new InputError(`the findings in ${path} differ from those that ${wanted.file} gives now`, {
      next: `The name, lines or version of the values file have changed, or the plan was edited. ${next}`,
    })
  }
  const places = different.length === 1 ? 'one place' : `${different.length} places`
  throw new InputError(
    `${path} does not show what it would do. The saved plan differs in ${places} from the plan that migrate computes from the same facts. The first difference is ${first.path.replace('$', 'plan')}: ${shortJson(first.before)} instead of ${shortJson(first.now)}`,
    { next: `Someone or something changed this file: find out who gave it to you. ${next}` },
  )
}

/** Nothing is wrong with the file: it can be shown, but not run or approved. */
export class OtherReleaseError extends InputError {}

/** The command that plans the same again. The file may be from anybody, so only plain words of it get into a command. */
function planCommand({ runbook, params, source }: Plan, path: string): string {
  if (source !== undefined) return `migrate plan --runbook FILE -o ${path}, with the options that you gave before`
  const isWord = (text: unknown): boolean => typeof text === 'string' && /^[a-z0-9-]+$/.test(text)
  const options = Object.entries({ runbook, ...Object(params) })
    .filter(([name, value]) => isWord(name) && isWord(value))
    .map(([name, value]) => `--${name} ${value}`)
    .filter((option) => !['--runbook k3s-flannel-to-cilium', '--order staged'].includes(option))
  return ['migrate plan', ...options, '-o', path].join(' ')
}

/** The plan of a run as this release carries it on, to show what a rollback will do. */
export function continuedPlan({ plan, facts }: PlanFile, inventory: Inventory, own?: RunbookFile): Plan {
  if (!isEarlierRelease(plan.toolVersion)) return plan
  refuseOtherInventory(plan, inventory)
  const runbook = runbookOfRun(plan, withSpellingsOf({ plan, facts }, inventory), own)
  const known = parseFacts(facts, `the facts of plan ${plan.id}`, `Use migrate ${plan.toolVersion}, which made it`)
  return continued(plan, runbook.phases(runbook.parseParams(plan.params), known), known).plan
}

/** As a file holds it: without properties that are undefined. */
const asJson = (plan: Plan) => JSON.parse(JSON.stringify(plan)) as Json
