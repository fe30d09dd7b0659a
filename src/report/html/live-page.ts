import { nextCommandText } from '../../engine/next-commands.ts'
import { foldState } from '../../engine/state.ts'
import { interruptedBy, type RunData } from '../interrupted.ts'
import { journalLine } from '../journal-text.ts'
import { listedSteps, rollbackTitle, stepNumber } from '../plan-summary.ts'
import { isShown } from '../run-history.ts'
import { dateAndTime } from '../times.ts'
import { figuresMarkup, frame, type KeyFigure } from './frame.ts'
import { html, Markup, notMeasured } from './html.ts'
import { downtimes, outcomeOf, took } from './summary.ts'
import { timelineFigure } from './timeline.ts'

/** A run as it goes on. */
export interface LiveRun extends RunData {
  runId: string
  /** null: it does not go on. It has ended, or its process was killed. */
  nowMs: number | null
}

/** Replaces the sections that have changed. Unfolded tables stay unfolded. */
const script = `
const [lost, main] = document.querySelectorAll('.lost, main')
const source = new EventSource(location.pathname + '/changes')
source.onopen = () => { lost.hidden = true }
source.onerror = () => { lost.hidden = false }
source.onmessage = ({ data }) => {
  const { body } = new DOMParser().parseFromString(JSON.parse(data), 'text/html')
  for (const [index, section] of [...body.children].entries()) {
    const shown = main.children[index]
    const open = [...shown.querySelectorAll('details')].map((one) => one.open)
    for (const [number, one] of section.querySelectorAll('details').entries()) one.open = open[number] === true
    if (!section.isEqualNode(shown)) shown.replaceWith(section)
  }
}
source.addEventListener('end', () => source.close())
`

/** @param sections of liveSections */
export const livePage = (run: Pick<LiveRun, 'plan' | 'runId'>, sections: string): string =>
  frame(
    `${run.plan.cluster}: run ${run.runId}`,
    html`<p class="lost missing" hidden><strong>This page is no longer updated.</strong> To follow the run again: <code>migrate report --live</code></p>
<main>${new Markup(sections)}</main>`,
    script,
  )

/** The parts of the page that change. */
export function liveSections(run: LiveRun): string {
  const { plan, journal, nowMs } = run
  const state = foldState(journal)
  const lines = journal.flatMap((entry) => journalLine(plan, entry) ?? [])
  const running = html`<p class="outcome running"><b>${state.direction === 'rollback' ? 'Rolling back' : 'Running'}</b></p>`
  return html`<header>
<p class="kind">A run in progress</p>
<h1>${plan.cluster}</h1>
${nowMs === null ? outcomeOf(state) : running}
<p class="quiet">${plan.runbook} · run ${run.runId} · since ${dateAndTime(Date.parse(state.startedAt ?? ''))} UTC</p>
${nowMs !== null || state.next.length === 0 ? null : notMeasured('The run has stopped, and does not continue by itself.', 'What you can do:', nextCommandText(state))}
${figuresMarkup([lastStep(run), took(run, nowMs), ...downtimes(interruptedBy(run))])}
</header>
<section><h2>Timeline</h2>
${timelineFigure(run, nowMs)}
</section>
<section><h2>Journal</h2>
<p class="quiet">The newest line is on top. Times are in UTC.</p>
<pre class="log" tabindex="0" aria-label="Journal">${lines.toReversed().join('\n')}</pre>
</section>`.text
}

function lastStep({ plan, journal }: LiveRun): KeyFigure {
  const last = journal
    .filter(isShown(plan))
    .findLast((entry) => entry.kind === 'step-started' || entry.kind === 'undo-intent')
  const stepId = last !== undefined && 'stepId' in last ? last.stepId : ''
  const title = plan.steps.find((step) => step.stepId === stepId)?.title ?? ''
  return {
    name: 'Step',
    value: `${stepNumber(plan, stepId)} of ${listedSteps(plan).length}`,
    note: last?.kind === 'undo-intent' ? `Undoing: ${rollbackTitle({ title })}` : title,
  }
}
