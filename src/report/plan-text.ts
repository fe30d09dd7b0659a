import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import { isBlocking, type Plan, type PlannedStep } from '../engine/model.ts'
import { firstFew } from '../model/steps/finding.ts'
import { realDiffs } from './file-diff.ts'
import { findingsText, verdict } from './findings-text.ts'
import { phaseLines } from './plan-phases.ts'
import {
  aboutStep,
  alike,
  consequencesOf,
  isEffective,
  listedSteps,
  paramsText,
  placeText,
  rollbackOnlySteps,
  rollbackTitle,
  roughly,
  shortDigest,
  summarise,
  targetsOf,
  unreadText,
} from './plan-summary.ts'
import {
  type Colours,
  coloursOf,
  firstSentence,
  indentedTable,
  paragraph,
  shorten,
  spaced,
  type TextOptions,
  wrap,
} from './table.ts'

interface DiffOptions extends TextOptions {
  /** A diff with more lines is cut, and says by how many; Infinity shows all. */
  maxDiffLines: number
}

/** So many steps fit on a screen. */
const mostListedSteps = 15

interface PlanOptions extends TextOptions {
  verbose: boolean
  /** What was tested that is closest to the plan's cluster. */
  tested?: string | undefined
}

/** What matters before a run: what will happen, how long, what is interrupted, what needs a decision; then the steps. */
export function planText(plan: Plan, options: PlanOptions): string {
  const { width, verbose } = options
  const colours = coloursOf(options.colour)
  const head = colours.bold(visible(`Plan ${plan.id} for the cluster ${plan.cluster}`))
  const isWhole = verbose || listedSteps(plan).length <= mostListedSteps
  // The runbook does not start from where the cluster stands, so only the reason matters.
  const isRefused = plan.findings.some(isBlocking) && plan.steps.every(({ kind }) => kind === 'gate')
  if (plan.steps.length === 0) return `${head}\n\nNothing to do: the cluster is already as the runbook wants it.\n`
  const findings =
    plan.findings.length === 0
      ? []
      : [...findingsText(plan.findings, options), ...wrap(verdict(plan.findings), width).map(colours.bold)]
  const steps = isWhole
    ? [stepLines(plan, width, colours), rollbackLines(plan, width, colours)]
    : [phaseLines(plan, options)]
  const parts = isRefused
    ? [[head], findings]
    : [[head, ...totals(plan, colours, options, isWhole)], findings, ...steps]
  return `${spaced(parts).join('\n')}\n`
}

/** The phases show them all. */
const shownOutages = 2

/** @param isWhole otherwise each remark has only its first sentence */
function totals(plan: Plan, colours: Colours, { width, tested }: PlanOptions, isWhole: boolean): string[] {
  const summary = summarise(plan)
  const where = [
    summary.nodes.length > 0 ? `on ${firstFew(summary.nodes, 5)}` : '',
    summary.changesCluster ? 'in the Kubernetes API' : '',
  ].filter((part) => part !== '')
  const params = paramsText(plan.params)
  const { afterwards, interrupted, delayed, unprotected, rollback } = consequencesOf(summary)
  const rows = (name: string, texts: readonly string[], style = (text: string) => text) =>
    texts.map((text, at) => [at === 0 ? name : '', style(visible(text))])
  const cut = (text: string) => (isWhole ? text : firstSentence(text))
  const outages = interrupted.map(cut)
  const more = isWhole ? [] : outages.splice(shownOutages)
  if (more.length > 0) outages.push(`${outages.pop()}; and ${more.length} more, listed with the steps below`)
  const changes = `${summary.changes || 'none'} ${where.join(' and ')}`.trim()
  return indentedTable(
    [
      ...rows('runbook', [params === '' ? plan.runbook : `${plan.runbook} (${params})`]),
      ...rows('changes', [`${changes}, in about ${roughly(summary.estimatedMs)}`]),
      ...rows('afterwards', afterwards.map(cut), colours.yellow),
      ...rows('interrupted', outages, colours.yellow),
      ...rows('delayed', delayed, colours.yellow),
      ...rows('unprotected', unprotected, colours.yellow),
      ...rows('rollback', rollback),
      ...rows('tested', tested === undefined ? [] : [tested]),
    ],
    width,
  )
}

/** The steps under their phases, each with its targets and with what makes it special: an outage, no rollback. */
function stepLines(plan: Plan, width: number, colours: Colours): string[] {
  const listed = listedSteps(plan)
  const idWidth = Math.max(...listed.map(({ stepId }) => stepId.length))
  const lines = listed.flatMap((step, index) => {
    const notes = [
      colours.dim(shorten(visible(targetsOf(step)), 20)),
      ...(step.outage ? [colours.yellow(`interrupts ${duration(step.outage.expectedMs)}`)] : []),
      ...(step.undo && 'impossible' in step.undo ? [colours.yellow('no rollback')] : []),
    ]
    const name = `${String(index + 1).padStart(String(listed.length).length)}  ${visible(step.stepId).padEnd(idWidth)}  `
    const phase = step.phaseId === listed[index - 1]?.phaseId ? [] : [colours.cyan(visible(step.phaseTitle))]
    return [...phase, ...paragraph(`${visible(step.title)} (${notes.join(', ')})`, width, name)]
  })
  return [colours.bold('Steps'), ...lines]
}

/** What a rollback does besides undoing the steps. */
function rollbackLines(plan: Plan, width: number, colours: Colours): string[] {
  const rows = rollbackOnlySteps(plan).map((step) => [visible(step.stepId), visible(rollbackTitle(step))])
  if (rows.length === 0) return []
  return [colours.bold('Only on rollback, in this order'), ...indentedTable(rows, width)]
}

/** Every change of these steps as a diff, with the reason, risk and rollback of each step. */
export function changesText(plan: Plan, steps: readonly PlannedStep[], options: DiffOptions): string {
  return `${steps.map((step) => stepText(plan, step, options).join('\n')).join('\n\n')}\n`
}

/** Identifies the plan, to compare two. */
export const digestsText = (plan: Plan): string =>
  visible(
    `made ${plan.createdAt} by migrate ${plan.toolVersion} · digests: changes ${shortDigest(plan.changesDigest)}, facts ${shortDigest(plan.factsDigest)}, inventory ${shortDigest(plan.inventoryDigest)}${(plan.source ?? []).map(({ path, sha256 }) => `, ${path} ${shortDigest(sha256)}`).join('')}`,
  )

/** One step with all its changes: with --diff, and on request before the step runs. */
export function stepText(plan: Plan, step: PlannedStep, options: DiffOptions): string[] {
  const colours = coloursOf(options.colour)
  const place = isEffective(step) ? `${placeText(plan, step.stepId)} ` : ''
  const rows = aboutStep(step).map((row) => row.map(visible))
  const unread =
    step.unread === undefined ? [] : paragraph(visible(unreadText(step.unread)), options.width, '  ', '    ')
  return [
    colours.bold(paragraph(visible(`${place}${step.stepId}: ${step.title}`), options.width, '', '    ').join('\n')),
    ...indentedTable(rows, options.width),
    ...alike(step.tasks).flatMap((task) => taskText(task, options, colours)),
    ...unread,
  ]
}

function taskText(
  { targets, rendering }: ReturnType<typeof alike>[number],
  options: DiffOptions,
  colours: Colours,
): string[] {
  const { summary, diffs = [], notes = [] } = rendering
  const lines = [
    ...paragraph(`${colours.cyan(visible(targets.join(', ')))}: ${visible(summary)}`, options.width, '  ', '    '),
    ...notes.map((note) => `      ${visible(note)}`),
  ]
  for (const diff of realDiffs(diffs)) {
    const shown = diff.lines.slice(0, options.maxDiffLines)
    const hidden = diff.lines.length - shown.length
    lines.push(`      ${diff.subject} (lines: -${diff.removed} +${diff.added})`)
    lines.push(...shown.map((line) => `      ${colourDiffLine(line, colours)}`))
    if (hidden > 0)
      lines.push(colours.dim(`      … ${hidden} more lines. To see all lines, run: migrate plan --diff | less`))
  }
  return lines
}

function colourDiffLine(line: string, colours: Colours): string {
  if (line.startsWith('+')) return colours.green(line)
  if (line.startsWith('-')) return colours.red(line)
  return line.startsWith('@@') ? colours.cyan(line) : line
}
