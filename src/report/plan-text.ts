import { createColors } from 'picocolors'
import stringWidth from 'string-width'
import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import type { Plan, PlannedStep } from '../engine/model.ts'
import { unifiedDiff } from './file-diff.ts'
import { findingsText, verdict } from './findings-text.ts'
import {
  alike,
  estimateText,
  guardText,
  isEffective,
  listedSteps,
  type PlanSummary,
  paramsText,
  placeText,
  rollbackOnlySteps,
  rollbackTitle,
  shortDigest,
  summarise,
  targetsOf,
  undoText,
  unreadText,
} from './plan-summary.ts'
import { indentedTable, padded, paragraph, shorten, type TextOptions, wrap } from './table.ts'

interface DiffOptions extends TextOptions {
  /** A diff with more lines is cut, and says by how many; Infinity shows all. */
  maxDiffLines: number
}

type Colours = ReturnType<typeof createColors>

/**
 * What matters before a run: what will happen, how long, what is interrupted, what needs a decision; then a line a
 * step.
 */
export function planText(plan: Plan, options: TextOptions & { verbose: boolean }): string {
  const colours = createColors(options.colour)
  const head = [colours.bold(visible(`Plan ${plan.id} for the cluster ${plan.cluster}`))]
  const parts =
    plan.steps.length === 0
      ? [head, ['Nothing to do: the cluster is already as the runbook wants it.']]
      : [
          [...head, ...totals(plan, colours, options.width)],
          plan.findings.length === 0
            ? []
            : [
                ...findingsText(plan.findings, options),
                ...wrap(verdict(plan.findings), options.width).map(colours.bold),
              ],
          stepLines(plan, options.width, colours),
          rollbackLines(plan, options.width, colours),
        ]
  return `${parts
    .filter((part) => part.length > 0)
    .map((part) => part.join('\n'))
    .join('\n\n')}\n`
}

/** A move node by node has one for each wave. */
const shownOutages = 4

function totals(plan: Plan, colours: Colours, width: number): string[] {
  const summary = summarise(plan)
  const where = [
    summary.nodes.length > 0 ? `on ${summary.nodes.join(', ')}` : '',
    summary.changesCluster ? 'in the Kubernetes API' : '',
  ].filter((part) => part !== '')
  const params = paramsText(plan.params)
  const row = (name: string, text: string) => [name, visible(text)]
  const warning = (name: string, text: string) => [name, { text: visible(text), style: colours.yellow }]
  const changes = `${summary.changes || 'none'} in ${summary.steps} steps`
  const moreOutages = summary.outages.length - shownOutages
  const rows = [
    row('runbook', params === '' ? plan.runbook : `${plan.runbook} (${params})`),
    ...summary.afterwards.map((text) => warning('afterwards', text)),
    row('changes', [changes, where.join(' and ')].filter(Boolean).join(', ')),
    row('takes', estimateText(summary.estimatedMs)),
    ...summary.outages
      .slice(0, shownOutages)
      .map(({ what, expectedMs }) => warning('interrupted', `${duration(expectedMs)}: ${what}`)),
    ...(moreOutages > 0 ? [row('', `and ${moreOutages} more, shown at their steps`)] : []),
    ...summary.open.map(({ from, to, what, lastsMs }) =>
      warning('unprotected', `${what}, from ${from} ${to === null ? 'on' : `to ${to}, about ${duration(lastsMs)}`}`),
    ),
    ...rollback(summary).map((text, index) => row(index === 0 ? 'rollback' : '', text)),
  ]
  return indentedTable(rows, width)
}

/** From which steps the run can be rolled back, and what that costs. */
function rollback({ oneWay, pointsOfNoReturn }: PlanSummary): string[] {
  return [
    ...(oneWay.length === 0 ? ['possible from every step'] : []),
    ...pointsOfNoReturn.map(({ from, why }) => `from ${from} on: ${why}`),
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
  const colours = createColors(options.colour)
  const place = isEffective(step) ? `${placeText(plan, step.stepId)} ` : ''
  const about = [
    ['why', step.why],
    ['risk', step.risk],
    ['rollback', step.undo && undoText(step.undo)],
    ['interrupts', step.outage && `${step.outage.what}: ${duration(step.outage.expectedMs)}`],
    ['unprotected', step.exposure],
    ['no return', step.pointOfNoReturn],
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
      lines.push(colours.dim(`      … ${hidden} more lines. A pipe shows all: migrate plan --diff | less`))
  }
  return lines
}

function colourDiffLine(line: string, colours: Colours): string {
  if (line.startsWith('+')) return colours.green(line)
  if (line.startsWith('-')) return colours.red(line)
  return line.startsWith('@@') ? colours.cyan(line) : line
}
