import { duration } from '../../base/duration.ts'
import { foldState, type RunState } from '../../engine/state.ts'
import type { Compared } from '../../evidence/baseline/compare-periods.ts'
import { summarize } from '../../evidence/outages/outages.ts'
import { longestPodWaitMs } from '../../moves/gentle-restart/new-pods.ts'
import { lastVerdict, type VerdictGroup } from '../last-verdict.ts'
import { recordedCells } from '../matrix-cells.ts'
import { stepOutages } from '../outages.ts'
import { listedSteps } from '../plan-summary.ts'
import { activeMs, runHistory } from '../run-history.ts'
import { standing } from '../status-text.ts'
import { html, type Markup, type Part } from './html.ts'
import type { ReportData } from './report-data.ts'
import { fromTo } from './times.ts'

/** The most important numbers. */
export function summary(data: ReportData): Markup {
  const { plan, journal } = data
  const state = foldState(journal)
  const began = journal.find(({ kind }) => kind === 'run-started')
  const fromMs = Date.parse(began?.time ?? '')
  const untilMs = Date.parse(journal.at(-1)?.time ?? '')
  return html`<header>
<p class="kind">Report of a run</p>
<h1>${plan.cluster}</h1>
${outcomeOf(state)}
${verdictMarkup(lastVerdict(journal))}
<p class="quiet">${plan.runbook} · run ${data.runId} · ${fromTo(fromMs, untilMs)} UTC${began?.kind === 'run-started' ? ` · by ${began.operator}` : ''}</p>
${figuresMarkup([took(data), controlPlane(data), longestOutage(data), ...podWait(data), kept(data), ...compared(data)])}
</header>`
}

const verdictMarkup = (groups: readonly VerdictGroup[]): Markup =>
  html`${groups.map(({ heading, details, isBroken }) => html`<p>${isBroken ? html`<strong class="bad">${heading}</strong>` : html`<b>${heading}</b>`}</p><ul>${details.map((detail) => html`<li>${detail}</li>`)}</ul>`)}`

/** How the run ended. */
export function outcomeOf(state: RunState): Markup {
  const outcome = standing(state)
  const sort = state.finished === 'done' ? 'good' : state.finished === 'rolled-back' ? 'undone' : 'open'
  return html`<p class="outcome ${sort}"><b>${outcome.charAt(0).toUpperCase() + outcome.slice(1)}</b></p>`
}

export const figuresMarkup = (figures: readonly KeyFigure[]): Markup =>
  html`<dl class="key">${figures.map(({ name, value, note }) => html`<div><dt>${name}</dt> <dd>${value}</dd> <dd class="note">${note}</dd></div> `)}</dl>`

export interface KeyFigure {
  name: string
  value: Part
  note: Part
}

function took({ plan, journal }: ReportData): KeyFigure {
  const history = runHistory(plan, journal)
  const activeForMs = activeMs(history)
  const pausedMs = history.untilMs - history.fromMs - activeForMs
  const paused = pausedMs === 0 ? '' : `. Paused for ${duration(pausedMs)} more`
  const done = history.tasks.filter(({ end }) => end === 'done').length
  return {
    name: 'Took',
    value: duration(activeForMs),
    note: `${listedSteps(plan).length} steps, ${done} changes done${paused}`,
  }
}

const missing = (name: string, note: string): KeyFigure => ({ name, value: html`<span class="quiet">–</span>`, note })

function controlPlane({ plan, journal, pairs, beforehand }: ReportData): KeyFigure {
  const name = 'Kubernetes API down'
  const announced = stepOutages(plan, journal, pairs, beforehand).filter(({ lasted }) => lasted !== null)
  const lasted = announced.flatMap((outage) => outage.lasted ?? [])
  const expectedMs = announced.reduce((sum, outage) => sum + (outage.expectedMs ?? 0), 0)
  if (announced.length === 0) return restarts(name, { plan, journal })
  const open = lasted.some(({ endMs }) => endMs === null)
  const total = lasted.reduce((sum, { startMs, endMs }) => sum + ((endMs ?? startMs) - startMs), 0)
  return {
    name,
    value: open ? 'not ended' : lasted.length === 0 ? 'never' : duration(total),
    note: `${lasted.length > 1 ? `${lasted.length} times. ` : ''}Announced: about ${duration(expectedMs)}`,
  }
}

/** The API is down while its only server restarts. A restart ends later than that: it also waits for the node. */
function restarts(name: string, { plan, journal }: Pick<ReportData, 'plan' | 'journal'>): KeyFigure {
  const steps = plan.steps.filter(
    ({ operation, outage, tasks }) => operation === 'k3s.restarted' && outage !== undefined && tasks.length > 0,
  )
  if (steps.length === 0) return missing(name, 'no step interrupts the API')
  if (steps.some(({ tasks }) => tasks.length > 1)) return missing(name, 'servers restart one by one: see Interruptions')
  const tries = runHistory(plan, journal).tasks.filter(
    ({ stepId, end }) => steps.some((step) => step.stepId === stepId) && end !== 'undone' && end !== 'undo-failed',
  )
  if (tries.length === 0) return { name, value: 'never', note: 'the run has not restarted the server' }
  if (tries.some(({ end }) => end !== 'done'))
    return {
      name,
      value: 'not known',
      note: 'the only server was restarted, and the end of that restart was not recorded',
    }
  const totalMs = tries.reduce((sum, { startMs, endMs }) => sum + endMs - startMs, 0)
  const expectedMs = steps.reduce((sum, { outage }) => sum + (outage?.expectedMs ?? 0), 0)
  return {
    name,
    value: `under ${duration(totalMs)}`,
    note: `while the run restarted the only server. Announced: about ${duration(expectedMs)}`,
  }
}

function longestOutage({ pairs, beforehand }: ReportData): KeyFigure {
  const name = 'Longest interruption of a connection'
  if (pairs.length === 0) return missing(name, 'not measured')
  const { interrupted, working, longestMs } = summarize(pairs)
  const too = pairs.filter(({ id, outages }) => outages.length > 0 && beforehand.includes(id)).length
  const notOnly = too === 0 ? '' : `, and ${too} of them also failed before the run`
  return {
    name,
    value: duration(longestMs),
    note: `${interrupted} of ${working} connections were interrupted${notOnly}`,
  }
}

function podWait({ journal }: ReportData): KeyFigure[] {
  const longestMs = longestPodWaitMs(journal)
  const note = 'for its network, while K3s or Cilium restarted. Measured on the nodes'
  return longestMs === null ? [] : [{ name: 'Longest wait of a new pod', value: duration(longestMs), note }]
}

function kept({ before, after }: ReportData): KeyFigure {
  const name = 'Connections that still work'
  if (!before?.reachability || !after?.reachability) return missing(name, 'not recorded before and after')
  const compared = recordedCells(before, after)
  const workedBefore = compared.filter((pair) => pair.before?.look === 'works')
  const worked = workedBefore.filter((pair) => pair.after !== null)
  const untried = workedBefore.length - worked.length
  const lost = worked.filter(({ change }) => change === 'worse').length
  const meant = worked.filter(({ note }) => note !== '').length
  const opened = compared.filter(({ change }) => change === 'better').length
  return {
    name,
    value: `${worked.filter((pair) => pair.after?.look === 'works').length} of ${worked.length}`,
    note: `${lost} lost, ${meant === 0 ? '' : `${meant} changed as planned or not known, `}${opened} new, of ${compared.length} tried${untried === 0 ? '' : `. ${untried} that worked before could not be tried again`}`,
  }
}

/** Only what was measured. The sections below say how to measure the rest. */
function compared({ comparison }: ReportData): KeyFigure[] {
  const figure = <T>(name: string, one: Compared<T> | null | undefined, shown: (value: T) => string): KeyFigure[] => {
    if (!one) return []
    return [
      { name, value: `${shown(one.before)} → ${shown(one.after)}`, note: `before → after: ${changes[one.change]}` },
    ]
  }
  return [
    ...figure('Attempts that failed', comparison?.failures, ({ share }) => `${(100 * share).toFixed(1)} %`),
    ...figure('Refused packets per hour', comparison?.rejects, ({ perHour }) => perHour.toFixed(0)),
  ]
}

const changes = {
  fixed: 'fixed',
  better: 'better',
  same: 'the difference may be chance',
  worse: html`<strong class="bad">worse</strong>`,
}
