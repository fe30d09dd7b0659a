import stringWidth from 'string-width'
import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import type { Plan, PlannedStep } from '../engine/model.ts'
import { firstFew } from '../model/steps/finding.ts'
import { unifiedDiff } from './file-diff.ts'
import { findingsText, verdict } from './findings-text.ts'
import { phaseLines } from './plan-phases.ts'
import {
  alike,
  guardText,
  isBlocked,
  isEffective,
  listedSteps,
  type PlanSummary,
  paramsText,
  placeText,
  rollbackOnlySteps,
  rollbackTitle,
  roughly,
  shortDigest,
  summarise,
  targetsOf,
  undoText,
  unreadText,
} from './plan-summary.ts'
import {
  type Colours,
  coloursOf,
  firstSentence,
  indentedTable,
  padded,
  paragraph,
  shorten,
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
  const head = [colours.bold(visible(`Plan ${plan.id} for the cluster ${plan.cluster}`))]
  const isWhole = verbose || listedSteps(plan).length <= mostListedSteps
  // The runbook does not start from where the cluster stands, so only the reason matters.
  const isRefused = isBlocked(plan.findings) && plan.steps.every(({ kind }) => kind === 'gate')
  const parts =
    plan.steps.length === 0
      ? [head, ['Nothing to do: the cluster is already as the runbook wants it.']]
      : [
          [...head, ...(isRefused ? [] : totals(plan, colours, options, isWhole))],
          plan.findings.length === 0
            ? []
            : [...findingsText(plan.findings, options), ...wrap(verdict(plan.findings), width).map(colours.bold)],
          ...(isRefused
            ? []
            : isWhole
              ? [stepLines(plan, width, colours), rollbackLines(plan, width, colours)]
              : [phaseLines(plan, options)]),
        ]
  return `${parts
    .filter((part) => part.length > 0)
    .map((part) => part.join('\n'))
    .join('\n\n')}\n`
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
  const rows = (name: string, texts: readonly string[], style?: Colours['yellow']) =>
    texts.map((text, at) => [at === 0 ? name : '', { text: visible(text), ...(style && { style }) }])
  const cut = (text: string) => (isWhole ? text : firstSentence(text))
  const outages = summary.outages.map(({ what, expectedMs }) => `${duration(expectedMs)}: ${cut(what)}`)
  const moreOutages = isWhole ? 0 : outages.length - shownOutages
  const changes = `${summary.changes || 'none'} ${where.join(' and ')}`.trim()
  const open = summary.open.map(
    ({ from, to, what, lastsMs }) => `${what}, from ${from} to ${to}, about ${duration(lastsMs)}`,
  )
  return indentedTable(
    [
      ...rows('runbook', [params === '' ? plan.runbook : `${plan.runbook} (${params})`]),
      ...rows('changes', [`${changes}, in about ${roughly(summary.estimatedMs)}`]),
      ...rows('afterwards', summary.afterwards.map(cut), colours.yellow),
      ...rows(
        'interrupted',
        moreOutages > 0
          ? outages
              .slice(0, shownOutages)
              .with(-1, `${outages[shownOutages - 1]}; and ${moreOutages} more, listed with the steps below`)
          : outages,
        colours.yellow,
      ),
      ...rows('delayed', summary.delays, colours.yellow),
      ...rows('unprotected', open, colours.yellow),
      ...rows('rollback', rollback(summary)),
      ...rows('tested', tested === undefined ? [] : [tested]),
    ],
    width,
  )
}

/** From which steps the run can be rolled back, and what that costs. */
function rollback({ oneWay, pointsOfNoReturn }: PlanSummary): string[] {
  const costs = pointsOfNoReturn.map(({ from, why }) => `from ${from} on: ${why}`)
  if (oneWay.length === 0) return ['undoes every step', ...costs]
  return [
    ...costs,
    ...oneWay
      .slice(0, 1)
      .map(
        ({ stepId, undo }) => `impossible from ${stepId} on: ${undo && 'impossible' in undo ? undo.impossible : ''}`,
      ),
  ]
}

/** Narrower titles are hard to read. */
const leastTitleWidth = 36

/** The steps under their phases. A long title is wrapped. On a narrow screen, titles have their own lines. */
function stepLines(plan: Plan, width: number, colours: Colours): string[] {
  const listed = listedSteps(plan)
  const rows = listed.map((step, index) => ({
    step,
    number: String(index + 1),
    id: visible(step.stepId),
    title: visible(step.title),
    on: shorten(visible(targetsOf(step)), 20),
    note: noteOf(step),
  }))
  const widest = (column: Exclude<keyof (typeof rows)[number], 'step'>) =>
    Math.max(...rows.map((row) => stringWidth(row[column])))
  const [numbers, ids, ons, notes] = [widest('number'), widest('id'), widest('on'), widest('note')]
  const room = width - numbers - ids - ons - notes - 8
  const titles = room < leastTitleWidth ? 0 : Math.min(room, widest('title'))
  const indent = ' '.repeat(numbers + 2)
  const lines = rows.flatMap(({ step, number, id, on, note }, index) => {
    const title = wrap(visible(step.title), titles || width - indent.length - 2)
    const [first = '', ...more] = titles === 0 ? ['', ...title] : title
    const cells = [
      number.padStart(numbers),
      padded(id, ids),
      ...(titles === 0 ? [] : [padded(first, titles)]),
      padded(on, ons),
      note,
    ]
    const below = indent + ' '.repeat(titles === 0 ? 2 : ids + 2)
    const lines = [cells.join('  ').trimEnd(), ...more.map((text) => below + text)]
    const isNew = step.phaseId !== listed[index - 1]?.phaseId
    return [...(isNew ? [colours.cyan(visible(step.phaseTitle))] : []), ...lines]
  })
  return [colours.bold('Steps'), ...lines]
}

/** What a rollback does besides undoing the steps. */
function rollbackLines(plan: Plan, width: number, colours: Colours): string[] {
  const rows = rollbackOnlySteps(plan).map((step) => [visible(step.stepId), visible(rollbackTitle(step))])
  if (rows.length === 0) return []
  return [colours.bold('Only on rollback, in this order'), ...indentedTable(rows, width)]
}

/** What makes a step special: an outage, no rollback. */
function noteOf(step: PlannedStep): string {
  return [
    step.outage === undefined ? '' : `interrupts ${duration(step.outage.expectedMs)}`,
    step.undo !== undefined && 'impossible' in step.undo ? 'no rollback' : '',
  ]
    .filter((note) => note !== '')
    .join(', ')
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
  const about = [
    ['why', step.why],
    ['risk', step.risk],
    ['rollback', step.undo && undoText(step.undo)],
    ['interrupts', step.outage && `${duration(step.outage.expectedMs)}: ${step.outage.what}`],
    ['delays', step.delays],
    ['unprotected', step.exposure],
    ['from here', step.pointOfNoReturn],
    ['waves', step.waves?.some((size) => size > 1) ? `of ${firstFew(step.waves.map(String), 10)} nodes` : undefined],
    ['etcd up', step.membersUp],
    ['guard', step.guard && guardText(step.guard)],
  ] as const
  const rows = about.flatMap(([name, text]) => (text === undefined ? [] : [[name, visible(text)]]))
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
  for (const fileDiff of diffs) {
    const diff = unifiedDiff(fileDiff)
    if (diff.added + diff.removed === 0) continue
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
