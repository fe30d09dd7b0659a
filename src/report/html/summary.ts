import { duration } from '../../base/duration.ts'
import { isBlocking } from '../../engine/model.ts'
import { foldState, type RunState } from '../../engine/state.ts'
import type { Compared } from '../../evidence/baseline/compare-periods.ts'
import { isOfStage } from '../../model/earlier-releases/stages.ts'
import { releaseOfPlan } from '../../run/kept-files.ts'
import { api, interruptedBy, policies, type RunData, uninterruptedText, unmeasuredText } from '../interrupted.ts'
import { acceptedIn, lastFindings, lastVerdict, type VerdictGroup } from '../last-verdict.ts'
import { digits } from '../numbers.ts'
import { listedSteps, movesToCilium } from '../plan-summary.ts'
import { activeMs, runHistory } from '../run-history.ts'
import { standing } from '../status-text.ts'
import { capitalised } from '../table.ts'
import { fromTo } from '../times.ts'
import { figuresMarkup, type KeyFigure } from './frame.ts'
import { html, type Markup } from './html.ts'
import { countCells, lastCells } from './matrix.ts'
import type { ReportData } from './report-data.ts'

/** What happened in a few sentences, and the most important numbers. */
export function summary(data: ReportData): Markup {
  const { plan, journal } = data
  const state = foldState(journal)
  const began = journal.find(({ kind }) => kind === 'run-started')
  const fromMs = Date.parse(began?.time ?? '')
  const untilMs = Date.parse(journal.at(-1)?.time ?? '')
  const interrupted = interruptedBy(data)
  const doubt = doubtOf(journal, state)
  const figures = [took(data), ...downtimes(interrupted), longestOutage(data, interrupted, doubt), kept(data, doubt)]
  return html`<header>
<p class="kind">Report of a run</p>
<h1>${plan.cluster}</h1>
${outcomeOf(state)}
<p class="story">${story(data, state, interrupted).join(' ')}</p>
${verdictMarkup(lastVerdict(journal))}
<p class="quiet">${plan.runbook} · run ${data.runId} · ${fromTo(fromMs, untilMs)} UTC${began?.kind === 'run-started' ? ` · by ${began.operator}` : ''}</p>
${figuresMarkup([...figures, ...compared(data)])}
</header>`
}

type Interrupted = ReturnType<typeof interruptedBy>

function story({ plan, journal }: ReportData, state: RunState, { rows, probed, ended }: Interrupted): string[] {
  const cilium = `Cilium ${releaseOfPlan(plan)?.version ?? ''}`.trim()
  const tasks = [
    ...(movesToCilium(plan) ? [`move the pods from flannel and kube-router to ${cilium}`] : []),
    ...(plan.steps.some((step) => isOfStage(step) && step.phaseId !== 'move') ? ["change Cilium's values"] : []),
  ]
  const unfinished = state.direction === 'rollback' ? 'Its rollback is not finished' : 'It is not finished'
  const end = state.finished === null ? unfinished : state.finished === 'done' ? 'It finished' : 'It was rolled back'
  const found = lastFindings(journal)
  const check = found.some(isBlocking)
    ? ', and the last check failed'
    : found.length > 0
      ? ', and the last check of the traffic passed'
      : ''
  const accepted = acceptedIn(plan, journal)
  return [
    `This run was to ${tasks.join(', and to ') || `carry out the runbook ${plan.runbook}`}.`,
    `${end}${check}.`,
    rows.length === 0
      ? uninterruptedText(probed)
      : `Interrupted: ${rows.map(({ name, value }) => `${name}, ${value}`).join('; ')}.`,
    ...unmeasuredText({ probed, ended }),
    accepted.length === 0 ? 'No harm was accepted.' : `Accepted harms: ${accepted.join(', ')}.`,
  ]
}

/** Why the probes and records may not show how the cluster was left. */
function doubtOf(journal: ReportData['journal'], { direction }: RunState): string | null {
  if (lastFindings(journal).some(isBlocking)) return 'The last check failed'
  return direction === 'rollback' ? 'The rollback is not finished' : null
}

const verdictMarkup = (groups: readonly VerdictGroup[]): Markup =>
  html`${groups.map(({ heading, details, isBroken }) => html`<p>${isBroken ? bad(heading) : html`<b>${heading}</b>`}</p><ul>${details.map((detail) => html`<li>${detail}</li>`)}</ul>`)}`

/** How the run ended. */
export function outcomeOf(state: RunState): Markup {
  const outcome = standing(state)
  const sort = state.finished === 'done' ? 'good' : state.finished === 'rolled-back' ? 'undone' : 'open'
  return html`<p class="outcome ${sort}"><b>${capitalised(outcome)}</b></p>`
}

/** @param nowMs the time, while the run goes on */
export function took({ plan, journal }: RunData, nowMs: number | null = null): KeyFigure {
  const history = runHistory(plan, journal, nowMs)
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

const bad = (text: string): Markup => html`<strong class="bad">${text}</strong>`

/** Of the API, the policies and new pods. */
export function downtimes({ rows, podWaitMs }: Interrupted): KeyFigure[] {
  const note = 'for its network, while K3s or Cilium restarted. Measured on the nodes'
  return [
    ...rows
      .filter(({ name }) => name === api || name === policies)
      .map((row) => (row.isOpen ? { ...row, value: bad(row.value) } : row)),
    ...(podWaitMs === null ? [] : [{ name: 'Longest wait of a new pod', value: duration(podWaitMs), note }]),
  ]
}

function longestOutage({ beforehand }: ReportData, { probed, cut }: Interrupted, doubt: string | null): KeyFigure {
  const name = 'Longest interruption of a connection'
  if (probed.length === 0) return missing(name, 'not measured')
  const value = duration(cut[0]?.longestMs ?? 0)
  if (doubt !== null) return { name, value: bad('not known'), note: `${doubt}. While the probes ran: ${value}` }
  const all = probed.filter(({ outages }) => outages.length > 0)
  const too = all.filter(({ id }) => beforehand.includes(id)).length
  const notOnly = too === 0 ? '' : `, and ${too} of them also failed before the run`
  return { name, value, note: `${all.length} of ${probed.length} connections were interrupted${notOnly}` }
}

function kept(data: ReportData, doubt: string | null): KeyFigure {
  const name = 'Connections that still work'
  // `verify` has watched the cluster since the journal's last entry.
  if (data.comparison === null) {
    const last = data.journal.findLast(
      (one) => one.kind === 'rollback-started' || (one.kind === 'recorded' && one.name === 'after'),
    )
    if (doubt !== null) return { name, value: bad('not known'), note: doubt }
    if (last?.kind === 'rollback-started') return missing(name, 'not counted since the rollback')
    if (!data.before?.reachability || !data.after?.reachability) return missing(name, 'not recorded before and after')
  }
  const cells = lastCells(data)?.cells ?? []
  const { worked, working, worse, better } = countCells(cells)
  const other = worked - working - worse
  return {
    name,
    value: worse > 0 ? bad(`${working} of ${worked}`) : `${working} of ${worked}`,
    note: `${worse} worse, ${other > 0 ? `${other} changed as planned or not known, ` : ''}${better} better, of ${cells.length} tried`,
  }
}

/** Only what was measured. The sections below say how to measure the rest. */
function compared({ comparison }: ReportData): KeyFigure[] {
  function figure<T>(name: string, one: Compared<T> | null | undefined, shown: (value: T) => string): KeyFigure[] {
    if (!one) return []
    const [before, after] = [shown(one.before), shown(one.after)]
    const change = one.change === 'same' && before === after ? 'no change' : changes[one.change]
    return [{ name, value: `${before} → ${after}`, note: `before → after: ${change}` }]
  }
  return [
    ...figure('Attempts that failed', comparison?.failures, ({ share }) => `${digits(100 * share)} %`),
    ...figure('Refused packets per hour', comparison?.rejects, ({ perHour }) => digits(perHour)),
  ]
}

const changes = {
  fixed: 'fixed',
  better: 'better',
  same: 'the difference may be chance',
  worse: bad('worse'),
}
