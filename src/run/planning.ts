import { randomBytes } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { createRedactor } from '../access/ssh/secrets.ts'
import { defined } from '../base/defined.ts'
import { InputError, nullIfFailed } from '../base/errors.ts'
import { toolVersion } from '../base/version.ts'
import { askPool } from '../changes/load-balancer/pool-answers.ts'
import { askJobImages } from '../changes/release/job-image.ts'
import { askRepository } from '../changes/release/repository.ts'
import { hidesValues, readSeals } from '../changes/release/seals.ts'
import { standingOf } from '../cluster/cilium/standing.ts'
import { imagesPresent } from '../cluster/pods/images-present.ts'
import { digestOf } from '../engine/json.ts'
import type { FactsReader, Plan } from '../engine/model.ts'
import { type PlanFile, readPlanFile } from '../engine/plan-file.ts'
import { plan as makePlan } from '../engine/planner.ts'
import { valuesRunbook } from '../inventory/runbook-name.ts'
import type { Inventory } from '../inventory/schema.ts'
import { familyOf, isAsking, readAgain, withAnswers } from '../library/answers.ts'
import type { EngineRunbook } from '../library/for-engine.ts'
import { flagOf } from '../library/options.ts'
import { rules } from '../library/rule-steps.ts'
import type { Access } from '../library/target.ts'
import type { Facts, FamilyName } from '../model/facts/facts.ts'
import { atStart, isAbout, readsOf } from '../model/rules/judge.ts'
import type { PlanningContext } from '../model/steps/declare.ts'
import { isMoved } from '../moves/stages/as-run.ts'
import { chooseRunbook, fileOfPlan, runbookOf } from './chosen-runbook.ts'
import type { Connections, Person } from './connections.ts'
import { inventoryDigest, planAgain } from './plan-check.ts'
import { type RunbookFile, sourceOf } from './runbook-file.ts'

/** A runbook, and its options with their defaults. */
export interface Choice {
  runbook: EngineRunbook
  /** Absent for a built-in runbook. */
  own?: RunbookFile | undefined
  options: unknown
  /** The person has named neither a runbook nor an option. */
  isDefault?: boolean
}

/** A plan that is known to follow from its facts and its runbook. */
export interface Planned extends PlanFile {
  facts: Facts
  own?: RunbookFile | undefined
}

/**
 * @param named a built-in runbook or a file. Without it: the inventory's, or the default
 * @throws InputError for a wrong runbook or wrong options, before the cluster is read
 */
export async function choose(inventory: Inventory, named: string | undefined, given: object): Promise<Choice> {
  const chosen = await chooseRunbook(named, inventory)
  const { name, parseParams } = chosen.runbook
  const options: unknown = JSON.parse(JSON.stringify(parseParams(given)))
  // Every later command gets the options from the plan, and checks them again.
  if (!isDeepStrictEqual(JSON.parse(JSON.stringify(parseParams(options))), options))
    throw new InputError(`${name}: the runbook's schema changes the values of its options each time it parses them`, {
      next: "Remove the transform from the schema of the runbook's options",
    })
  for (const [key, value] of Object.entries(Object(options))) {
    const typed = [value]
      .flat()
      .flatMap((one) => (typeof one === 'string' ? `${flagOf(key)} ${one}` : []))
      .join(' ')
    if (createRedactor().mask(typed) === typed) continue
    throw new InputError(
      `${flagOf(key)}'s value looks like a secret, and plans and journals store all options in clear text`,
      {
        next: 'Let the runbook read the secret from an environment variable: secret(process.env.NAME)',
      },
    )
  }
  const isDefault = (named ?? inventory.runbook) === undefined && Object.keys(given).length === 0
  return { ...chosen, options, isDefault }
}

/** On a cluster that has moved, the default is no move, but the difference to the wanted values. */
function fitting(choice: Choice, facts: Facts, inventory: Inventory): Choice {
  const isMoved = choice.isDefault && standingOf(facts).state === 'cilium'
  if (!isMoved || choice.runbook.finished(facts, choice.options)) return choice
  return { runbook: runbookOf(valuesRunbook, inventory), options: {} }
}

/** What a step reads depends on its code and on the options. */
const askerOf = ({ runbook, own, options }: Choice): string =>
  digestOf({ name: runbook.name, source: own === undefined ? null : sourceOf(own), options })

const stepsOf = ({ runbook, options }: Choice, facts: Facts) =>
  runbook.finished(facts, options) ? [] : runbook.phases(options, facts).flatMap((phase) => phase.steps)

const askedWhenPlanning = (choice: Choice, facts: Facts) =>
  stepsOf(choice, facts).flatMap((step) => (isAsking(step) && step.question.isPlanned ? [step] : []))

/**
 * The facts, with what helm says about the values of this plan, if its runbook checks them.
 * @param cluster absent for saved facts: then only helm and the chart on this machine are used
 */
export async function withChart(
  facts: Facts,
  inventory: Inventory,
  choice: Choice,
  cluster?: Connections,
): Promise<Facts> {
  const steps = stepsOf(fitting(choice, facts, inventory), facts)
  if (!steps.some((step) => step.kind === 'gate' && step.reads.includes('needed'))) return facts
  const { withNeeded, withRenderings } = await import('../moves/stages/render.ts')
  const rendered = await withRenderings(facts, inventory, cluster)
  return cluster ? await withNeeded(rendered, inventory, cluster.kube) : rendered
}

/** A check leaves out the rules whose facts are missing. So the families are those of all rules that its place may get. */
function needsOf(choice: Choice, context: PlanningContext) {
  const steps = stepsOf(choice, context.facts)
  const changes = steps.filter((step) => step.kind === 'change')
  const run = atStart(
    context,
    changes.flatMap(({ effects = [] }) => effects),
  )
  const shown = rules.filter((rule) => isAbout(rule, run.effects) && steps.some(({ id }) => id === rule.step))
  return {
    effects: run.effects,
    families: readsOf(shown, run),
    operations: changes.map(({ operation }) => operation.name),
  }
}

/** Reads the facts that this runbook is planned from. Some runbooks are made for nodes that do not answer. */
export async function readFacts(inventory: Inventory, person: Person, choice: Choice): Promise<Facts> {
  const { connect, systemClock } = await import('./connections.ts')
  const { readForPlan } = await import('./open-run.ts')
  await using cluster = connect(inventory, person, 'read')
  const required = choice.runbook.unsettled === undefined ? 'all' : 'answering'
  const read = await withChart(await readForPlan(cluster.reader, required), inventory, choice, cluster)
  const { newestFlows, storedFlows } = await import('../evidence/baseline/flows.ts')
  const { withPresentWorkloads } = await import('../traffic/flows/recorder.ts')
  const isOnCilium = isMoved(read)
  const { effects, families, operations } = needsOf(fitting(choice, read, inventory), { inventory, facts: read })
  const isJudged = !isOnCilium && effects.has('switches-pods')
  const changesRelease = effects.has('writes-values')
  const readIfAsked = (family: FamilyName) => cluster.reader.read(families.includes(family) ? [family] : [], [], read)
  async function ofTraffic() {
    const flows = isJudged ? await newestFlows(inventory, { ...cluster, clock: systemClock }, read.kube) : undefined
    // Only then, or these probes would count as flows.
    const { baseline } = await readIfAsked('baseline')
    return { flows, baseline }
  }
  const [{ flows, baseline }, { writes }, formerFlows, poolAnswers, repository, jobImages, seals] = await Promise.all([
    ofTraffic(),
    readIfAsked('writes'),
    isOnCilium && changesRelease
      ? storedFlows(inventory).then((stored) => stored && withPresentWorkloads(stored, cluster.kube, read.kube))
      : undefined,
    effects.has('moves-addresses') ? askPool(cluster.nodes, read, inventory.cilium) : undefined,
    changesRelease ? askRepository(cluster.nodes, read, inventory.cilium) : undefined,
    operations.includes(imagesPresent.name) ? askJobImages(cluster.nodes, read, inventory.cilium) : undefined,
    // Only a saved plan needs them, and a plan for an incident must not fail for their sake.
    hidesValues(inventory, read) ? readSeals(cluster, inventory, read).catch(nullIfFailed) : null,
  ])
  const facts = {
    ...read,
    ...defined({ flows, formerFlows, writes, baseline, repository, poolAnswers, jobImages }),
    ...(seals && { seals }),
  }
  return await withOwnReads(facts, choice, { ...cluster, inventory, clock: systemClock }, required)
}

/** The facts, with what the user's own steps read when they are planned. */
export async function withOwnReads(
  facts: Facts,
  choice: Choice,
  cluster: Access & { reader: FactsReader<Facts> },
  required: 'all' | 'answering',
): Promise<Facts> {
  const steps = askedWhenPlanning(choice, facts)
  if (steps.length === 0) return facts
  const reader = withAnswers(cluster.reader, cluster, steps)
  const families = steps.map(({ id }) => familyOf(id))
  return { ...facts, ...(await reader.read(families, required, facts)), answersFor: askerOf(choice) }
}

/** Makes a plan from facts, without the cluster. */
export function planFrom(facts: Facts, inventory: Inventory, chosen: Choice): Plan {
  const choice = fitting(chosen, facts, inventory)
  const [asking] = facts.answersFor === askerOf(choice) ? [] : askedWhenPlanning(choice, facts)
  if (asking !== undefined) {
    throw new InputError(
      `these cluster facts were not saved with this runbook and these options, so they lack what the step ${asking.id} reads`,
      {
        next: `${readAgain}. Add --save-facts FILE to keep them`,
      },
    )
  }
  const now = new Date()
  return makePlan(choice.runbook, choice.options, facts, {
    id: timeId(now),
    createdAt: now.toISOString(),
    toolVersion: toolVersion(),
    cluster: inventory.cluster.name,
    inventoryDigest: inventoryDigest(inventory),
    ...(choice.own === undefined ? {} : { source: sourceOf(choice.own) }),
  })
}

export async function planNow(inventory: Inventory, person: Person, choice: Choice): Promise<Planned> {
  const facts = await readFacts(inventory, person, choice)
  return { plan: planFrom(facts, inventory, choice), facts, own: choice.own }
}

/**
 * Reads a plan file, to show, approve or run it.
 * @param named the runbook file that the person named, if any
 * @throws InputError when it does not show exactly what it would do
 */
export async function readPlan(path: string, inventory: Inventory, named: string | undefined): Promise<Planned> {
  const file = await readPlanFile(path)
  const own = await fileOfPlan(path, file.plan, named, inventory)
  return { ...planAgain(path, file, inventory, toolVersion(), own), own }
}

/** `20261121-220003-4f3a`: sorts by time, and differs within one second. */
export function timeId(time: Date): string {
  const [date = '', clock = ''] = time.toISOString().slice(0, 19).replaceAll(/[-:]/g, '').split('T')
  return `${date}-${clock}-${randomBytes(2).toString('hex')}`
}
