import { duration } from '../../base/duration.ts'
import { CLUSTER, type Plan } from '../../engine/model.ts'
import type { JournalEntry } from '../../engine/records.ts'
import type { RunData } from '../interrupted.ts'
import { stepOutages } from '../outages.ts'
import { isEffective, rollbackTitle, stepNumber } from '../plan-summary.ts'
import { activeMs, type RunHistory, runHistory, type TaskEnd, whyPaused } from '../run-history.ts'
import { figure } from './figure.ts'
import { html, htmlTable, type Markup, numeric } from './html.ts'
import type { ReportData } from './report-data.ts'
import { awayText, type Band, ends, type Timeline, timelinePicture } from './timeline-picture.ts'
import { clockSince, since } from './times.ts'

/** What was changed when, what was interrupted, and when the run was paused. */
export const timelineSection = (data: ReportData): Markup =>
  html`<section id="story"><h2>Timeline</h2>
${timelineFigure(data)}
${notableEvents(data.plan, data.journal)}
</section>`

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
  const bands: (Band & { phaseId: string })[] = []
  for (const { phaseId, startMs, endMs } of history.steps) {
    const last = bands.at(-1)
    if (last?.phaseId === phaseId) last.endMs = endMs
    else bands.push({ phaseId, number: bands.length + 1, title: titles.get(phaseId) ?? phaseId, startMs, endMs })
  }
  const starts = journal.filter(({ kind }) => kind === 'rollback-started')
  const back = starts.map(({ time, seq }) => {
    const over = journal.find((entry) => entry.seq > seq && entry.kind === 'rollback-finished')
    return {
      title: 'Rollback',
      startMs: Date.parse(time),
      endMs: over === undefined ? history.untilMs : Date.parse(over.time),
    }
  })
  return [...bands, ...back]
    .toSorted((a, b) => a.startMs - b.startMs)
    .map(({ title, startMs, endMs }, index) => ({ number: index + 1, title, startMs, endMs }))
}

function historyText({ history, targets, away }: Timeline): string {
  const count = (end: TaskEnd) => history.tasks.filter((task) => task.end === end).length
  const failed = count('failed') + count('undo-failed')
  const killed = history.pauses.filter(({ reason }) => reason === null).length
  return [
    `${count('done')} changes on ${placesText(targets)} in ${duration(activeMs(history))}.`,
    failed > 0 ? `${failed} failed.` : 'None failed.',
    count('undone') > 0 ? `${count('undone')} were rolled back.` : '',
    killed > 0 ? `migrate was killed ${times(killed)}, and the run was resumed.` : '',
    ...away.map((one) => `Interrupted: ${awayText(one)}.`),
  ]
    .filter((sentence) => sentence !== '')
    .join(' ')
}

const placesText = (targets: readonly string[]) => {
  const nodes = targets.filter((target) => target !== CLUSTER).length
  return `${nodes} ${nodes === 1 ? 'node' : 'nodes'}${targets.includes(CLUSTER) ? ' and in the API' : ''}`
}

const times = (count: number) => (count === 1 ? 'once' : `${count} times`)

function stepTable(plan: Plan, history: RunHistory): Markup {
  const stepOf = new Map(
    plan.steps.map((step) => [
      step.stepId,
      { ...step, number: isEffective(step) ? stepNumber(plan, step.stepId) : '' },
    ]),
  )
  const steps = history.steps.map((one) => {
    const step = stepOf.get(one.stepId)
    const tasks = history.tasks.filter(
      ({ stepId, startMs }) => stepId === one.stepId && startMs >= one.startMs && startMs <= one.endMs,
    )
    const doubt = tasks.some(({ end }) => end === 'in-doubt') ? ', a task has an unknown result' : ''
    const end = one.end === 'open' ? `no checkpoint reached${doubt}` : one.end
    const cells = [step?.number ?? '', step?.title ?? one.stepId, tasks.map(({ target }) => target).join(' ')]
    return { ...one, cells, end }
  })
  const undone = history.tasks
    .filter(({ end }) => end === 'undone' || end === 'undo-failed')
    .map((task) => {
      const step = stepOf.get(task.stepId)
      const cells = [step?.number ?? '', `Rollback: ${step ? rollbackTitle(step) : task.stepId}`, task.target]
      return { ...task, cells, end: ends[task.end].name }
    })
  return htmlTable(
    'Steps in the order in which they started',
    [numeric('No.'), 'Step', 'On', numeric('Started (UTC)'), numeric('Since start'), numeric('Took'), 'Ended'],
    [...steps, ...undone]
      .toSorted((a, b) => a.startMs - b.startMs)
      .map(({ startMs, cells, endMs, end }) => [
        ...cells,
        clockSince(startMs, history.fromMs),
        since(startMs, history.fromMs),
        duration(endMs - startMs),
        end,
      ]),
  )
}

/** Important entries of the journal: starts and ends, failures, differences from the plan, skipped steps. */
function notableEvents(plan: Plan, journal: readonly JournalEntry[]): Markup {
  const fromMs = Date.parse(journal[0]?.time ?? '')
  const titleOf = (stepId: string) => plan.steps.find((step) => step.stepId === stepId)?.title ?? stepId
  const rows = journal.flatMap((entry, index) => {
    const wasKilled = entry.kind === 'resumed' && whyPaused(journal.slice(0, index)) === null
    const said = sayings(entry, wasKilled ? journal[index - 1] : undefined, titleOf)
    const atMs = Date.parse(entry.time)
    return said === null ? [] : [[clockSince(atMs, fromMs), since(atMs, fromMs), said]]
  })
  return htmlTable('Events', [numeric('UTC'), numeric('Since start'), 'Event'], rows)
}

function sayings(
  entry: JournalEntry,
  beforeKill: JournalEntry | undefined,
  titleOf: (id: string) => string,
): Markup | null {
  switch (entry.kind) {
    case 'run-started':
      return html`Started by ${entry.operator}`
    case 'resumed':
      return html`Resumed by ${entry.operator}${beforeKill === undefined ? '' : `, ${duration(Date.parse(entry.time) - Date.parse(beforeKill.time))} after the last entry. migrate had been killed, or its machine had failed`}`
    case 'lock-taken':
      return entry.unasked.length === 0
        ? null
        : html`The run locked the nodes, except for nodes that did not answer: ${entry.unasked.join(', ')}`
    case 'lock-broken':
      return html`Took over the lock of ${entry.user}’s run ${entry.runId}`
    case 'failed':
      return html`${entry.target}: ${titleOf(entry.stepId)}: <strong>${entry.inDoubt ? 'unknown result' : 'failed'}</strong>: ${entry.error}`
    case 'undo-failed':
      return html`${entry.target}: rollback: ${titleOf(entry.stepId)}: <strong>${entry.inDoubt ? 'unknown result' : 'failed'}</strong>: ${entry.error}`
    case 'found-done':
      return entry.intent === undefined
        ? null
        : html`${entry.target}: ${titleOf(entry.stepId)}: had an unknown result, and a later check showed that it was done`
    case 'reopened':
      return html`${entry.target}: ${titleOf(entry.stepId)}: a later check found that this step must run again`
    case 'noted':
      return html`<strong>${entry.message}</strong>`
    case 'skipped':
      return html`Skipped by ${entry.by}: ${titleOf(entry.stepId)}`
    case 'drift':
      return html`${entry.target}: ${titleOf(entry.stepId)}: changed since the plan was made (${entry.what.map(({ path }) => path).join(', ')}); the operator's answer: ${entry.answer}`
    case 'stop-requested':
      return html`The operator asked to stop after the current task`
    case 'stopped':
      return html`Stopped: ${entry.reason}`
    case 'run-finished':
      return html`Finished`
    case 'rollback-started':
      return html`${entry.operator} started a rollback ${entry.to === null ? 'of everything' : `to ${entry.to}`}`
    case 'rollback-finished':
      return html`Rolled back ${entry.to === null ? 'everything' : `to ${entry.to}`}`
    default:
      return null
  }
}
