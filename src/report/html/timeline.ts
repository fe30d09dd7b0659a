import { duration } from '../../base/duration.ts'
import { CLUSTER, type Plan } from '../../engine/model.ts'
import type { JournalEntry } from '../../engine/records.ts'
import type { RunData } from '../interrupted.ts'
import { notableText, titleOf } from '../journal-text.ts'
import { stepOutages } from '../outages.ts'
import { rollbackTitle } from '../plan-summary.ts'
import { activeMs, type RunHistory, runHistory, type TaskEnd } from '../run-history.ts'
import { counted } from '../table.ts'
import { clockSince } from '../times.ts'
import { figure } from './figure.ts'
import { html, htmlTable, type Markup, numeric } from './html.ts'
import type { ReportData } from './report-data.ts'
import { type Band, ends, type Timeline, timelinePicture } from './timeline-picture.ts'

/** What was changed when, what was interrupted, and when the run was paused. */
export const timelineSection = (data: ReportData): Markup =>
  html`${timelineFigure(data)}
${notableEvents(data.plan, data.journal)}`

/** @param nowMs the time, while the run goes on */
export function timelineFigure({ plan, journal, pairs, beforehand }: RunData, nowMs: number | null = null): Markup {
  const history = runHistory(plan, journal, nowMs)
  const bands = phaseBands(plan, history, journal)
  const away = stepOutages(plan, journal, pairs, beforehand).flatMap(({ lasted, what }) =>
    (lasted ?? []).map((one) => ({ ...one, what })),
  )
  const timeline: Timeline = { plan, history, targets: targetsOf(plan), bands, away }
  return figure({
    title: 'The run, node by node',
    says: historyText(timeline),
    legend: legend(timeline),
    picture: (width) => timelinePicture(timeline, width),
    table: stepTable(plan, history),
  })
}

function legend({ history, bands, away }: Timeline): Markup {
  const used = new Set(history.tasks.map(({ end }) => end))
  return html`<ul class="legend">
${[...used].map((end) => html`<li><span class="swatch ${end}"></span>${ends[end].name}</li>`)}
<li><span class="swatch check"></span>check or record</li>
${away.length > 0 ? html`<li><span class="swatch away"></span>interrupted</li>` : null}
${history.pauses.length > 0 ? html`<li><span class="swatch pause"></span>run paused</li>` : null}
</ul>
<ol class="phases">${bands.map(({ number, title, startMs, endMs }) => html`<li value="${number}">${title} <span class="quiet">${duration(endMs - startMs)}</span></li>`)}</ol>`
}

/** The cluster first, then the nodes in the order of the plan. */
function targetsOf(plan: Plan): string[] {
  const all = new Set(plan.steps.flatMap((step) => step.tasks.map(({ target }) => target)))
  return [...(all.has(CLUSTER) ? [CLUSTER] : []), ...[...all].filter((target) => target !== CLUSTER)]
}

/** Phases and rollbacks in the order in which they ran. */
function phaseBands(plan: Plan, history: RunHistory, journal: ReportData['journal']): Band[] {
  const titles = new Map(plan.steps.map(({ phaseId, phaseTitle }) => [phaseId, phaseTitle]))
  const bands: Omit<Band, 'number'>[] = []
  for (const [at, { phaseId, startMs, endMs }] of history.steps.entries()) {
    const last = bands.at(-1)
    if (last && history.steps[at - 1]?.phaseId === phaseId) last.endMs = endMs
    else bands.push({ title: titles.get(phaseId) ?? phaseId, startMs, endMs })
  }
  for (const { time, seq } of journal.filter(({ kind }) => kind === 'rollback-started')) {
    const over = journal.find((entry) => entry.seq > seq && entry.kind === 'rollback-finished')
    bands.push({ title: 'Rollback', startMs: Date.parse(time), endMs: over ? Date.parse(over.time) : history.untilMs })
  }
  return bands.toSorted((a, b) => a.startMs - b.startMs).map((band, at) => ({ ...band, number: at + 1 }))
}

function historyText({ history, targets }: Timeline): string {
  const count = (...wanted: TaskEnd[]) => history.tasks.filter(({ end }) => wanted.includes(end)).length
  const killed = history.pauses.filter(({ reason }) => reason === null).length
  const nodes = counted(targets.filter((target) => target !== CLUSTER).length, 'node')
  return [
    `${count('done')} changes on ${nodes}${targets.includes(CLUSTER) ? ' and in the API' : ''} in ${duration(activeMs(history))}.`,
    `${count('failed', 'undo-failed') || 'None'} failed.`,
    count('undone') > 0 ? `The rollback had ${counted(count('undone'), 'task')}.` : [],
    killed > 0 ? `migrate was killed ${killed === 1 ? 'once' : `${killed} times`}, and the run was resumed.` : [],
  ]
    .flat()
    .join(' ')
}

function stepTable(plan: Plan, { steps, tasks, fromMs }: RunHistory): Markup {
  const forward = steps.map((one) => ({
    ...one,
    what: titleOf(plan, one.stepId),
    end: one.end === 'open' ? 'no checkpoint reached' : one.end,
  }))
  const back = tasks
    .filter(({ end }) => end === 'undone' || end === 'undo-failed')
    .map((one) => ({
      ...one,
      what: `Rollback on ${one.target}: ${rollbackTitle({ title: titleOf(plan, one.stepId) })}`,
      end: ends[one.end].name,
    }))
  return htmlTable(
    'Steps in the order in which they started',
    [numeric('Started (UTC)'), 'Step', numeric('Took'), 'Ended'],
    [...forward, ...back]
      .toSorted((a, b) => a.startMs - b.startMs)
      .map(({ startMs, what, endMs, end }) => [clockSince(startMs, fromMs), what, duration(endMs - startMs), end]),
  )
}

function notableEvents(plan: Plan, journal: readonly JournalEntry[]): Markup {
  const fromMs = Date.parse(journal[0]?.time ?? '')
  const rows = journal.flatMap((entry) => {
    const said = notableText(plan, entry)
    return said === null ? [] : [[clockSince(Date.parse(entry.time), fromMs), said]]
  })
  return htmlTable('Events', [numeric('UTC'), 'Event'], rows)
}
