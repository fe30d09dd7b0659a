import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import { type Plan, type PlannedStep, wholeFix } from '../engine/model.ts'
import { unifiedDiff } from './file-diff.ts'
import { equal } from './findings-text.ts'
import {
  alike,
  countFindings,
  guardText,
  listedSteps,
  mayChange,
  paramsText,
  rollbackOnlySteps,
  rollbackTitle,
  sortFindings,
  stepNumber,
  summarise,
  targetsOf,
  undoText,
  unreadText,
} from './plan-summary.ts'

/** The plan for a change board: what happens, the outages, the rollback, then every change in full. */
export function planMarkdown(plan: Plan, tested?: string): string {
  const summary = summarise(plan)
  const effective = plan.steps.filter(mayChange)
  const listed = listedSteps(plan)
  const hasEtcd = listed.some(({ membersUp }) => membersUp !== undefined)
  const parts = [
    `# Change: ${plain(plan.runbook)} on the cluster ${plain(plan.cluster)}`,
    rows(
      [
        ['Plan', code(plan.id)],
        ['Made', `${plain(plan.createdAt)} by migrate ${plain(plan.toolVersion)}`],
        ['Parameters', plain(paramsText(plan.params))],
        ...(tested === undefined ? [] : [['Tested', plain(tested)]]),
        ...summary.afterwards.map((text) => ['Afterwards', plain(text)]),
        ...summary.delays.map((text) => ['Delayed', plain(text)]),
        ['Changes', `${summary.changes} in ${effective.length} of ${summary.steps} steps, in ${summary.phases} phases`],
        ['Nodes changed', summary.nodes.map(code).join(' ') || 'none'],
        ['Kubernetes objects changed', summary.changesCluster ? 'yes' : 'no'],
        ...summary.outages.map(({ what, expectedMs }) => [
          'Expected outage',
          `${plain(what)}: ${duration(expectedMs)}`,
        ]),
        ...summary.open.map(({ from, to, what, lastsMs }) => [
          `Unprotected from ${code(from)} to ${code(to)}`,
          plain(`${what}: about ${duration(lastsMs)}`),
        ]),
        ...summary.pointsOfNoReturn.map(({ from, why }) => [`Rollback from ${code(from)} on`, plain(why)]),
        ['Digest of the changes', code(plan.changesDigest)],
        ['Digest of the facts', code(plan.factsDigest)],
        ['Digest of the inventory', code(plan.inventoryDigest)],
      ],
      ['', ''],
    ),
    `## Findings before the run: ${countFindings(equal(plan.findings).map(({ finding }) => finding)) || 'none'}`,
    plan.findings.length === 0
      ? ''
      : rows(
          equal(sortFindings(plan.findings).map((one) => ({ ...one, fix: wholeFix(one) ?? '' }))).map(
            ({ finding, targets }) => [
              finding.level === 'fine' ? 'fine' : `**${finding.level}**`,
              plain(targets.join(' ')),
              plain(finding.title),
              plain(finding.detail),
              plain(finding.fix ?? ''),
            ],
          ),
          ['', 'On', 'Expected', 'Found', 'To do'],
        ),
    '## Steps',
    plan.steps.length === 0
      ? 'Nothing to do: the cluster is already as the runbook wants it.'
      : rows(
          listed.map((step, index) => [
            String(index + 1),
            plain(step.phaseTitle),
            plain(step.title),
            plain(targetsOf(step)),
            ...(hasEtcd ? [plain(step.membersUp ?? '')] : []),
            step.outage ? `${plain(step.outage.what)}: ${duration(step.outage.expectedMs)}` : '',
            rollback(step),
          ]),
          ['', 'Phase', 'Step', 'On', ...(hasEtcd ? ['etcd members up'] : []), 'Expected outage', 'Rollback'],
        ),
    ...rollbackSection(plan),
    ...(effective.length === 0 ? [] : ['## Every change', ...effective.map((step) => stepMarkdown(plan, step))]),
  ]
  return `${parts.filter((part) => part !== '').join('\n\n')}\n`
}

function rollbackSection(plan: Plan): string[] {
  const steps = rollbackOnlySteps(plan)
  if (steps.length === 0) return []
  return [
    '## Only on rollback',
    'A rollback undoes the steps from last to first. A rollback also runs the following extra steps, if the run got that far.',
    rows(
      steps.map((step) => [
        String(stepNumber(plan, step.stepId) + 1),
        code(step.stepId),
        plain(rollbackTitle(step)),
        plain(targetsOf(step)),
        rollback(step),
      ]),
      ['After undoing step', 'Id', 'What', 'On', 'How'],
    ),
  ]
}

function rollback(step: PlannedStep): string {
  if (step.undo === undefined) return ''
  if ('impossible' in step.undo) return `**impossible**: ${plain(step.undo.impossible)}`
  return plain(undoText(step.undo))
}

function stepMarkdown(plan: Plan, step: PlannedStep): string {
  const title = `### ${stepNumber(plan, step.stepId)}. ${plain(step.title)}`
  const list = [
    `- Why: ${plain(step.why)}`,
    `- Risk: ${plain(step.risk ?? 'none named')}`,
    `- Rollback: ${rollback(step) || 'none named'}`,
    ...(step.guard === undefined ? [] : [`- Guard: ${plain(guardText(step.guard))}`]),
  ]
  const unread = step.unread === undefined ? [] : [plain(unreadText(step.unread))]
  return [title, list.join('\n'), ...alike(step.tasks).map(taskMarkdown), ...unread].join('\n\n')
}

function taskMarkdown({ targets, rendering }: ReturnType<typeof alike>[number]): string {
  const diffs = (rendering.diffs ?? []).map(unifiedDiff).filter((diff) => diff.added + diff.removed > 0)
  return [
    `${targets.map(code).join(' ')}: ${plain(rendering.summary)}`,
    ...(rendering.notes ?? []).map((note) => `- ${plain(note)}`),
    ...diffs.map((diff) => fenced(diff.lines)),
  ].join('\n\n')
}

/** A code block. Its fence is longer than any row of backticks inside, so the content cannot end it. */
function fenced(lines: readonly string[]): string {
  const runs = lines.flatMap((line) => line.match(/`+/g) ?? [])
  const longest = runs.reduce((most, run) => Math.max(most, run.length), 2)
  const fence = '`'.repeat(longest + 1)
  return [`${fence}diff`, ...lines, fence].join('\n')
}

function rows(cells: readonly (readonly string[])[], head: readonly string[]): string {
  const line = (row: readonly string[]) => `| ${row.join(' | ')} |`
  return [line(head), line(head.map(() => '---')), ...cells.map(line)].join('\n')
}

/** Text without effect in Markdown: no markup, HTML or link, on one line. */
function plain(text: string): string {
  return visible(text).replace(/[\\`*_[\]<>|~#&]/g, (character) =>
    /[<>&|]/.test(character) ? `&#${character.charCodeAt(0)};` : `\\${character}`,
  )
}

/** A name as code. Backticks and bars in it are escaped. */
function code(text: string): string {
  return `\`${visible(text).replace(/[`|]/g, (character) => `\\x${character.charCodeAt(0).toString(16)}`)}\``
}
