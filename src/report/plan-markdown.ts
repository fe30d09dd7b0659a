import { visible } from '../base/visible.ts'
import type { Plan, PlannedStep } from '../engine/model.ts'
import { realDiffs } from './file-diff.ts'
import { findingColumns, findingTable } from './findings-text.ts'
import {
  aboutStep,
  alike,
  consequencesOf,
  listedSteps,
  mayChange,
  outageText,
  paramsText,
  rollbackOnlySteps,
  rollbackTitle,
  stepNumber,
  summarise,
  targetsOf,
  undoText,
  unreadText,
} from './plan-summary.ts'
import { capitalised } from './table.ts'

/** The plan for a change board: what happens, the outages, the rollback, then every change in full. */
export function planMarkdown(plan: Plan, tested?: string): string {
  const summary = summarise(plan)
  const effective = plan.steps.filter(mayChange)
  const findings = findingTable(plan.findings)
  const undo = (step: PlannedStep) => (step.undo ? undoText(step.undo) : '')
  const steps = listedSteps(plan).map((step, at) => [
    `${at + 1}`,
    step.phaseTitle,
    step.title,
    targetsOf(step),
    step.outage ? outageText(step.outage) : '',
    undo(step),
  ])
  const onRollback = rollbackOnlySteps(plan).map((step) => [
    `${stepNumber(plan, step.stepId) + 1}`,
    step.stepId,
    rollbackTitle(step),
    targetsOf(step),
    undo(step),
  ])
  const parts = [
    `# Change: ${plain(plan.runbook)} on the cluster ${plain(plan.cluster)}`,
    rows(
      [
        ['Plan', plan.id],
        ['Made', `${plan.createdAt} by migrate ${plan.toolVersion}`],
        ['Parameters', paramsText(plan.params)],
        ...(tested === undefined ? [] : [['Tested', tested]]),
        ['Changes', `${summary.changes} in ${effective.length} of ${summary.steps} steps, in ${summary.phases} phases`],
        ['Nodes changed', summary.nodes.join(' ') || 'none'],
        ['Kubernetes objects changed', summary.changesCluster ? 'yes' : 'no'],
        ...Object.entries(consequencesOf(summary)).flatMap(([name, texts]) =>
          texts.map((text) => [capitalised(name), text]),
        ),
        ['Digest of the changes', plan.changesDigest],
        ['Digest of the facts', plan.factsDigest],
        ['Digest of the inventory', plan.inventoryDigest],
      ],
      ['', ''],
    ),
    `## Findings before the run: ${findings.counts || 'none'}`,
    rows(findings.rows, findingColumns),
    '## Steps',
    rows(steps, ['', 'Phase', 'Step', 'On', 'Expected outage', 'Rollback']) ||
      'Nothing to do: the cluster is already as the runbook wants it.',
    ...(onRollback.length === 0
      ? []
      : ['## Only on rollback, in this order', rows(onRollback, ['After undoing step', 'Id', 'What', 'On', 'How'])]),
    ...(effective.length === 0 ? [] : ['## Every change', ...effective.flatMap((step) => stepMarkdown(plan, step))]),
  ]
  return `${parts.filter((part) => part !== '').join('\n\n')}\n`
}

const stepMarkdown = (plan: Plan, step: PlannedStep): string[] => [
  `### ${stepNumber(plan, step.stepId)}. ${plain(step.title)}`,
  aboutStep(step)
    .map(([name, text]) => `- ${name}: ${plain(text)}`)
    .join('\n'),
  ...alike(step.tasks).flatMap(({ targets, rendering }) => [
    `**${plain(targets.join(' '))}**: ${plain(rendering.summary)}`,
    ...(rendering.notes ?? []).map((note) => `- ${plain(note)}`),
    ...realDiffs(rendering.diffs).map((diff) => fenced(diff.lines)),
  ]),
  step.unread === undefined ? '' : plain(unreadText(step.unread)),
]

/** A code block. Its fence is longer than any row of backticks inside, so the content cannot end it. */
function fenced(lines: readonly string[]): string {
  const runs = lines.flatMap((line) => line.match(/`+/g) ?? [])
  const longest = runs.reduce((most, run) => Math.max(most, run.length), 2)
  const fence = '`'.repeat(longest + 1)
  return [`${fence}diff`, ...lines, fence].join('\n')
}

function rows(cells: readonly (readonly string[])[], head: readonly string[]): string {
  const line = (row: readonly string[]) => `| ${row.map(plain).join(' | ')} |`
  return cells.length === 0 ? '' : [line(head), line(head.map(() => '---')), ...cells.map(line)].join('\n')
}

/** Text without effect in Markdown: no markup, HTML or link, on one line. */
function plain(text: string): string {
  return visible(text).replace(/[\\`*_[\]<>|~#&]/g, (character) =>
    /[<>&|]/.test(character) ? `&#${character.charCodeAt(0)};` : `\\${character}`,
  )
}
