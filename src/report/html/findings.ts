import { duration } from '../../base/duration.ts'
import type { WorkloadChange } from '../../evidence/baseline/observed/compare.ts'
import type { Diagnoses } from '../../evidence/diagnosis/diagnose.ts'
import type { Advice, Point } from '../../evidence/diagnosis/diagnosis.ts'
import { figureRow } from '../diagnosis-text.ts'
import { changeText, changeWords, failureText, moveText, verdictText } from '../failures-text.ts'
import { findingColumns, findingTable } from '../findings-text.ts'
import { passedFindings } from '../last-verdict.ts'
import { dateAndTime } from '../times.ts'
import { folded, html, htmlTable, type Markup, notMeasured, numeric } from './html.ts'
import type { Measured, ReportData } from './report-data.ts'

/** The diagnosis before and after the run, and the findings of the run's checks. */
export function findingSection(data: ReportData): Markup {
  const { baseline, verification } = data
  return html`${changes(data.comparison?.workloads ?? [])}
${baseline === null ? notDiagnosed : measuredFindings('Before', baseline)}
${verification === null ? null : measuredFindings('After', verification)}
${checks(data)}`
}

const notDiagnosed = notMeasured(
  'The network was not diagnosed before this run, because there is no baseline.',
  'To diagnose it now:',
  'migrate diagnose --duration 60s',
)

function changes(workloads: readonly WorkloadChange[]): Markup | null {
  const rows = workloads.map((one) => [one.name, changeWords[one.change], changeText(one)])
  return rows.length === 0 ? null : htmlTable('Failing connections', ['Connection', 'Change', 'Before and now'], rows)
}

function measuredFindings(when: string, measured: Measured): Markup {
  const { evidence, failures, diagnoses, notMeasured: missing } = measured
  const rows = failures.map((one) => [one.name, failureText(one), one.causes.join(', ') || 'not known'])
  return html`<h3>${when}
<span class="quiet">in ${duration(evidence.untilMs - evidence.fromMs)} from ${dateAndTime(evidence.fromMs)} UTC</span></h3>
<p>${verdictText(measured)}</p>
${rows.length === 0 ? null : htmlTable(`Failures ${when.toLowerCase()}`, ['Connection', 'Seen', 'Cause'], rows)}
${diagnoses.map(diagnosisMarkup)}
${missing.length === 0 ? null : html`<details><summary>Not measured: ${missing.length}</summary><ul>${missing.map((gap) => html`<li>${gap}</li>`)}</ul></details>`}`
}

function diagnosisMarkup(diagnosis: Diagnoses['diagnoses'][number]): Markup {
  const { title, confidence, what, where, sinceMs, figures, points, details = [], disproof, advice, source } = diagnosis
  return html`<article class="finding">
<h4>${title} <span class="badge ${confidence}">${confidence}</span></h4>
<p>${what} ${moveText(diagnosis.move)}</p>
<dl>
${where.length === 0 ? null : html`<dt>Where</dt> <dd>${folded(where.map((one) => html`${one}<br>`))}</dd>`}
<dt>Since</dt> <dd>${sinceMs === null ? 'before the watch began' : `${dateAndTime(sinceMs)} UTC`}</dd>
<dt>Not the cause if</dt> <dd>${disproof}</dd>
<dt>Source</dt> <dd>${source}</dd>
</dl>
${htmlTable('Figures', ['What', numeric('Measured'), numeric('95 % interval'), numeric('Threshold')], figures.map(figureRow))}
${points.length === 0 ? null : htmlTable('Evidence', ['Result', 'Statement', 'Figure'], points.map(pointRow))}
${details.map((detail) => htmlTable(detail.title, detail.head, detail.rows))}
${advice.map(adviceMarkup)}
</article>`
}

const holds: Readonly<Record<Point['holds'], string>> = { true: '✓ true', false: '✕ false', unknown: '? unknown' }

function pointRow(point: Point) {
  return [html`<span class="holds-${point.holds}">${holds[point.holds]}</span>`, point.claim, point.figure]
}

function adviceMarkup({ text, warning, command, manifest }: Advice): Markup {
  return html`<div class="advice"><p>${text}</p>
${warning === undefined ? null : html`<p><strong>Warning:</strong> ${warning}</p>`}
${command === undefined ? null : html`<pre tabindex="0">${command}</pre>`}
${manifest === undefined ? null : html`<details><summary>Manifest, for <code>kubectl apply -f -</code></summary><pre tabindex="0">${manifest}</pre></details>`}</div>`
}

/** Findings of the checks that passed during the run. If none was reached, those of the plan. */
function checks({ plan, journal }: ReportData): Markup {
  const passed = passedFindings(journal)
  const { counts, rows } = findingTable(passed.length > 0 ? passed : plan.findings)
  if (rows.length === 0) return html`<p>The run had no checks.</p>`
  const { fine, loud } = Object.groupBy(rows, ([, level]) => (level === 'fine' ? 'fine' : 'loud'))
  return html`<h3>Checks of the run: ${counts}</h3>
${loud ? htmlTable('Findings', findingColumns, loud) : null}
${fine ? html`<details><summary>Passed: ${fine.length}</summary>${htmlTable('Passed', findingColumns, fine)}</details>` : null}`
}
