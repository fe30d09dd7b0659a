import { join } from 'node:path'
import type { Command } from 'commander'
import { exitCodes, InputError } from '../base/errors.ts'
import { printedJson } from '../base/visible.ts'
import { standingOf } from '../cluster/cilium/standing.ts'
import { isBlocking, type Plan, type PlannedStep } from '../engine/model.ts'
import { readPlanFile, writePlanFile } from '../engine/plan-file.ts'
import { valuesFileOf } from '../inventory/load.ts'
import type { Inventory } from '../inventory/schema.ts'
import { rehearsedLine } from '../lab/rehearsal/page.ts'
import { changedSince, outlineOf as outlineOfNow, rehearsalOf } from '../lab/rehearsal/rehearsal.ts'
import { withFindingIds } from '../model/earlier-releases/findings.ts'
import type { Facts } from '../model/facts/facts.ts'
import { trialStep } from '../moves/checkpoints.ts'
import { comparisonText, outlineOf } from '../report/plan-comparison.ts'
import { planMarkdown } from '../report/plan-markdown.ts'
import { mayChange } from '../report/plan-summary.ts'
import { changesText, digestsText, planText } from '../report/plan-text.ts'
import { policiesLine } from '../report/policies-text.ts'
import { wrap } from '../report/table.ts'
import { runbookOf } from '../run/chosen-runbook.ts'
import { releaseOfPlan } from '../run/kept-files.ts'
import { moveOf, movesToCompare, restartsPods } from '../run/moves.ts'
import { OtherReleaseError } from '../run/plan-check.ts'
import { choose, planFrom, readFacts, readPlan, withChart } from '../run/planning.ts'
import { testedLine } from '../run/tested-line.ts'
import { adviseRollback } from './advise-rollback.ts'
import { type CommonOptions, commonOptions, inventoryOf } from './call.ts'
import { loadFacts, refuseToReplace, saveFacts, writeNamed } from './files.ts'
import { policiesAfter } from './policies-after.ts'
import { namedAgain, optionsOf, type RunbookFlags } from './runbook-options.ts'
import { personAt, printNote, type Terminal } from './terminal.ts'

interface PlanFlags extends RunbookFlags {
  output?: string
  facts?: string
  saveFacts?: string
  format: Format
  compare?: true
  show?: string
  /** true: of all steps. */
  diff?: true | string[]
  verbose?: true
}
type Format = 'text' | 'markdown' | 'json'

/** Longer diffs are cut on a screen. A pipe or file gets all lines. */
const screenDiffLines = 24

export async function plan(flags: PlanFlags, self: Command): Promise<void> {
  const options = commonOptions(self)
  const { json, terminal } = options
  const inventory = inventoryOf(options, flags.facts === undefined && flags.show === undefined)
  if (flags.show !== undefined) return await showSaved(flags.show, inventory, flags, options)
  if (flags.facts === undefined) await adviseRollback(inventory, flags.runbook !== undefined)
  const choice = await choose(inventory, flags.compare ? moveOf(inventory) : flags.runbook, optionsOf(self))
  const { file, texts = {} } = choice.own ?? {}
  const sources = Object.keys(texts).map((path) => join(file ?? '', '..', path))
  for (const written of [flags.output, flags.saveFacts])
    refuseToReplace(written, [inventory.file, valuesFileOf(inventory), flags.facts, ...sources])
  const saved = flags.facts === undefined ? null : await loadFacts(flags.facts, inventory)
  const facts = await (saved ? withChart(saved, inventory, choice) : readFacts(inventory, personAt(terminal), choice))
  const { saveFacts: factsFile, output } = flags
  if (factsFile !== undefined) await writeNamed(factsFile, () => saveFacts(factsFile, facts))
  if (flags.compare === true) {
    const moves = movesToCompare(inventory)
    const plans = await Promise.all(
      moves.map(async (move) =>
        planFrom(facts, move.inventory, await choose(move.inventory, move.runbook, move.options)),
      ),
    )
    const podCidrs = moves.map((move) => move.inventory.cilium.podCidr)
    const outlines = plans.map((one, at) => ({ ...outlineOf(one), podCidr: podCidrs[at] }))
    process.stdout.write(json ? printedJson(outlines, 2) : comparisonText(plans, podCidrs, terminal))
    return
  }
  const plan = planFrom(facts, inventory, choice)
  show(plan, flags, options, testedLine({ plan, facts }, inventory))
  if (!json && flags.format === 'text' && plan.steps.some(mayChange)) {
    for (const note of await notesOn(plan, facts, inventory))
      process.stdout.write(`${wrap(note, terminal.width).join('\n')}\n`)
  }
  if (plan.steps.length === 0 && needsRepairing(facts, inventory))
    printNote(
      'The move, or an earlier release, may have left something to repair. To see it, run: migrate plan --runbook after-update',
    )
  if (output !== undefined) {
    await writeNamed(output, () => writePlanFile(output, { plan, facts }))
    const until = plan.steps.some(({ stepId }) => stepId === trialStep) ? ' --until trial' : ''
    const next = plan.findings.some(isBlocking)
      ? "It is blocked, so it can't be run. Fix what blocks it, and plan again"
      : `To run it: migrate run ${output}${namedAgain(flags)}${until}`
    process.stderr.write(`Saved the plan in ${output}. ${next}\n`)
  }
}

/** A plan of another release, or whose chart is gone, is shown as it was written, with why it can't be run. */
async function showSaved(path: string, inventory: Inventory, flags: PlanFlags, options: CommonOptions): Promise<void> {
  const written = (await readPlanFile(path)).plan
  const { chart } = inventory.cilium
  if ('path' in chart && chart.sha256 === null && 'sha256' in (releaseOfPlan(written)?.chart ?? {})) {
    show(written, flags, options)
    printNote(
      `${chart.path} can't be read. Without that chart, migrate can't check ${path}. migrate shows the plan as it was saved, but will not run or approve it`,
    )
    return
  }
  try {
    const planned = await readPlan(path, inventory, flags.runbook)
    show(planned.plan, flags, options, testedLine(planned, inventory))
  } catch (error) {
    if (!(error instanceof OtherReleaseError)) throw error
    show(written, flags, options)
    printNote(`${error.message}. ${error.context.next}`)
  }
}

const needsRepairing = (facts: Facts, inventory: Inventory): boolean =>
  standingOf(facts).state === 'cilium' && !runbookOf('after-update', inventory).finished(facts, {})

const betterMove =
  'Better: with cilium.podCidr: keep in the inventory, no pod restarts. To compare the moves, run: migrate plan --compare'

/** What else is known about this move: its policies, its last rehearsal, and whether pods must restart. */
async function notesOn(plan: Plan, facts: Facts, inventory: Inventory): Promise<string[]> {
  const rehearsal = await rehearsalOf(inventory.stateDir, plan)
  // An earlier release knew the same inventory by another digest.
  const inventoryDigest =
    inventory.digests.find((one) => one === rehearsal?.outline.inventoryDigest) ?? plan.inventoryDigest
  const changed =
    rehearsal === null ? [] : changedSince(rehearsal.outline, outlineOfNow({ ...plan, inventoryDigest }, facts))
  const canKeep = restartsPods(plan.runbook) && standingOf(facts).state === 'flannel'
  const policies = facts.kube.policies.length > 0 ? policiesAfter(plan, facts, inventory) : null
  return [
    ...(policies === null ? [] : [policiesLine(policies)]),
    rehearsedLine(rehearsal, changed),
    ...(canKeep ? [betterMove] : []),
  ]
}

/** Prints the plan. The exit code says whether it is blocked. */
function show(plan: Plan, flags: PlanFlags, { json, terminal }: CommonOptions, tested?: string): void {
  process.stdout.write(print(plan, json ? 'json' : flags.format, flags, terminal, tested))
  if (plan.findings.some(isBlocking)) process.exitCode = exitCodes.blocked
}

function print(plan: Plan, format: Format, { diff, verbose }: PlanFlags, terminal: Terminal, tested?: string): string {
  if (format === 'json') return printedJson(withFindingIds(plan), 2)
  if (format === 'markdown') return planMarkdown(plan, tested)
  if (diff !== undefined) {
    const maxDiffLines = process.stdout.isTTY ? screenDiffLines : Number.POSITIVE_INFINITY
    return changesText(plan, stepsNamed(plan, diff), { ...terminal, maxDiffLines })
  }
  const more = plan.steps.some(mayChange)
    ? 'Every change as a diff: migrate plan --diff, or --diff STEP for one step\n'
    : ''
  const digests = verbose ? `${wrap(digestsText(plan), terminal.width).join('\n')}\n` : ''
  return `${planText(plan, { ...terminal, verbose: verbose === true, tested })}\n${more}${digests}`
}

/** @throws InputError for a step that the plan does not have */
function stepsNamed(plan: Plan, ids: true | readonly string[]): PlannedStep[] {
  const changing = plan.steps.filter(mayChange)
  if (ids === true) return changing
  return ids.map((id) => {
    const step = plan.steps.find(({ stepId }) => stepId === id)
    if (step !== undefined) return step
    throw new InputError(`--diff ${id}: the plan has no step with this name`, {
      next: `Steps with changes: ${changing.map(({ stepId }) => stepId).join(', ') || 'none'}`,
    })
  })
}
