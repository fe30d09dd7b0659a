import type { FileDiff, PlannedStep } from '../../engine/model.ts'
import type { RunState } from '../../engine/state.ts'
import { foldState } from '../../engine/state.ts'
import { unifiedDiff } from '../file-diff.ts'
import {
  aboutStep,
  alike,
  mayChange,
  rollbackOnlySteps,
  rollbackTitle,
  stepNumber,
  undoText,
  unreadText,
} from '../plan-summary.ts'
import { html, type Markup } from './html.ts'
import type { ReportData } from './report-data.ts'

/** Every planned change with its result on each target and its diff, folded. */
export function changeSection({ plan, journal }: ReportData): Markup {
  const state = foldState(journal)
  const steps = plan.steps.filter(mayChange)
  return html`<p class="quiet">Changes as planned. Secrets are masked. Folded parts are not printed: open them first.</p>
${steps.map((step) => stepMarkup(step, stepNumber(plan, step.stepId), state))}
${rollbackMarkup(rollbackOnlySteps(plan))}`
}

function rollbackMarkup(steps: readonly PlannedStep[]): Markup | null {
  if (steps.length === 0) return null
  return html`<h3>Only on rollback, in this order</h3>
<ul>${steps.map((step) => html`<li>${rollbackTitle(step)}${step.undo === undefined ? null : html`<span class="quiet"> · ${undoText(step.undo)}</span>`}</li>`)}</ul>`
}

function stepMarkup(step: PlannedStep, number: number, state: RunState): Markup {
  return html`<details class="step"><summary><span class="step-number">${number}</span> ${step.title}
<span class="quiet">· ${endsOf(step, state)}</span></summary>
<div class="step-body">
<dl>${aboutStep(step).map(([name, text]) => html`<dt>${name}</dt> <dd>${text}</dd>`)}</dl>
${alike(step.tasks).map(
  ({ targets, rendering }) => html`<div class="change">
<p><b>${targets.join(' ')}</b>: ${rendering.summary}</p>
${(rendering.notes ?? []).length === 0 ? null : html`<ul>${(rendering.notes ?? []).map((note) => html`<li>${note}</li>`)}</ul>`}
${(rendering.diffs ?? []).map(diffMarkup)}
</div>`,
)}
${step.unread === undefined ? null : html`<p>${unreadText(step.unread)}</p>`}
</div></details>`
}

/** `4 done`, or other results. */
function endsOf({ stepId, tasks }: PlannedStep, state: RunState): string {
  const step = state.steps.get(stepId)
  const statuses = tasks.map(
    ({ target }) => step?.tasks.get(target)?.status ?? (step?.status === 'skipped' ? 'skipped' : 'pending'),
  )
  const counts = [...Map.groupBy(statuses, (status) => status)]
  return counts.map(([status, list]) => `${list.length} ${status === 'pending' ? 'not started' : status}`).join(', ')
}

function diffMarkup(diff: FileDiff): Markup {
  const { subject, added, removed, lines } = unifiedDiff(diff)
  const what = diff.before === null ? 'added' : diff.after === null ? 'removed' : 'changed'
  return html`<details class="diff"><summary><code>${subject}</code> ${what}
<span class="quiet">+${added} −${removed}</span></summary>
<pre tabindex="0" aria-label="Diff of ${subject}">${lines.map(lineMarkup)}</pre></details>`
}

const lineKinds: Readonly<Record<string, string>> = { '@': 'hunk', '+': 'added', '-': 'removed' }

function lineMarkup(line: string, index: number): Markup {
  const kind = index < 2 ? 'head' : lineKinds[line.charAt(0)]
  return kind === undefined ? html`${line}\n` : html`<span class="${kind}">${line}</span>\n`
}
