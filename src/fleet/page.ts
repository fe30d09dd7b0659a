/** The fleet as one HTML file. Every cluster is in it, also without its script. */
import { figuresMarkup, frame, withContents } from '../report/html/frame.ts'
import { html, htmlTable, type Markup } from '../report/html/html.ts'
import { type State, states } from './model.ts'
import { type ClusterStatus, countStates, type FleetStatus, type Group, timeText } from './status.ts'
import {
  clustersText,
  countsText,
  detailText,
  fleetStateText,
  namesText,
  nextSteps,
  stateWords,
  workerText,
} from './text.ts'

/** A browser lays out this many rows at once without a wait. */
const pageRows = 100

const colours: Readonly<Record<State, string>> = {
  held: 'bad',
  'rolling-back': 'running',
  moving: 'running',
  stopped: 'doubt',
  trial: 'doubt',
  moved: 'done',
  'rolled-back': 'undone',
  approved: 'check',
  planned: 'gap',
  new: 'gap',
}

const style = `
${states.map((state) => `.is-${state} { fill: var(--${colours[state]}); background: var(--${colours[state]}); }`).join('\n')}
.bar { display: block; width: 100%; height: 1.25rem; margin: 1.5rem 0 0.5rem; }
td .bar { height: 0.75rem; margin: 0.25rem 0; }
#waves th { min-width: 0; width: 3.5rem; }
#waves td:last-child { width: 60%; }
.outcome.long { border-radius: 0.5rem; }
.next code { white-space: nowrap; }
.filter { display: flex; flex-wrap: wrap; gap: 0.5rem 1rem; align-items: end; margin-bottom: 0.75rem; }
.filter[hidden], #clusters tr[hidden] { display: none; }
.filter label { display: grid; font-size: 0.85rem; color: var(--quiet); }
.filter label:first-child { flex: 0 1 22rem; }
input, select, button { font: 1rem system-ui, sans-serif; padding: 0.35rem 0.6rem; color: var(--ink); background: var(--raised); border: 1px solid var(--axis); border-radius: 0.25rem; }
#clusters :is(th, td:nth-child(2)) { white-space: nowrap; }
#clusters td:nth-child(3) { width: 45%; white-space: pre-line; overflow-wrap: anywhere; }
#clusters td:nth-child(n + 4) { color: var(--quiet); }
@media screen and (max-width: 40rem) {
  :is(#clusters, #decisions) thead { display: none; }
  #clusters tr, #decisions tr { display: flex; flex-wrap: wrap; gap: 0 0.75rem; padding: 0.5rem 0; border-bottom: 1px solid var(--line); }
  :is(#clusters, #decisions) :is(th, td) { min-width: 0; padding: 0; border: 0; }
  #clusters th { font-weight: 600; }
  #clusters td:nth-child(3), #decisions td:nth-child(3) { width: 100%; }
  #clusters td:empty { display: none; }
  #clusters td[title]::before { content: attr(title) ' '; }
  :is(#waves, #workers) :is(th, td) { min-width: 0; }
  #workers td:nth-child(2) { overflow-wrap: anywhere; }
  #waves td:last-child { min-width: 0; width: 25%; }
}
`

const script = `
const [form, words, state, shown, more] = ['filter', 'words', 'state', 'shown', 'more'].map((id) => document.getElementById(id))
const rows = [...document.querySelectorAll('#clusters tbody tr')].map((row) => [row, row.textContent.toLowerCase()])
let most = ${pageRows}
function show() {
  const wanted = words.value.toLowerCase().split(/\\s+/)
  let found = 0
  for (const [row, text] of rows) {
    const fits = (state.value === '' || row.dataset.state === state.value) && wanted.every((word) => text.includes(word))
    row.hidden = !(fits && ++found <= most)
  }
  shown.textContent = found === 0 ? 'No cluster matches.' : Math.min(found, most).toLocaleString('en') + ' of ' + found.toLocaleString('en') + ' shown'
  more.hidden = found <= most
}
form.hidden = false
form.addEventListener('input', () => { most = ${pageRows}; show() })
more.addEventListener('click', () => { most *= 5; show() })
show()
`

const swatch = (state: State): Markup => html`<span class="swatch is-${state}"></span>`

/** @param of the number of clusters that fills its width */
function bar(counts: FleetStatus['counts'], of: number): Markup {
  let start = 0
  const parts = Object.entries(counts).map(([state, count]) => {
    start += count
    return html`<rect class="is-${state}" x="${start - count}" width="${count}" height="1"/>`
  })
  return html`<svg class="bar" viewBox="0 0 ${of} 1" preserveAspectRatio="none" role="img" aria-label="${countsText(counts)}">${parts}</svg>`
}

function summary(status: FleetStatus): Markup {
  const { counts, clusters } = status
  const sum = (...which: State[]): string =>
    which.reduce((all, state) => all + (counts[state] ?? 0), 0).toLocaleString('en')
  const begun = clusters.filter(({ state, run }) => state === 'held' && run?.hasChanges).length
  const underWay = sum('moving', 'rolling-back', 'stopped', 'trial')
  const unchanged = sum('rolled-back', 'approved', 'planned', 'new')
  const key = [
    { name: 'Moved', value: sum('moved'), note: `of ${clustersText(clusters.length)}` },
    { name: 'Under way', value: underWay, note: `${sum('trial')} in the trial` },
    { name: 'Held', value: sum('held'), note: `${begun} with a run that has begun` },
    { name: 'Unchanged', value: unchanged, note: `${sum('rolled-back')} rolled back` },
  ]
  const tone = { idle: counts.held ? 'open' : 'good', running: 'running', paused: 'undone', stopped: 'open' }[
    status.state
  ]
  return html`<header><p class="kind">Fleet, as of ${timeText(status.at)}</p><h1>${status.fleet}</h1>
<p class="outcome ${tone} ${status.reason === null ? '' : 'long'}">${fleetStateText(status)}</p>
${figuresMarkup(key)}
${bar(counts, clusters.length || 1)}
<ul class="legend">${states.map((state) => (counts[state] ? html`<li>${swatch(state)}${countsText({ [state]: counts[state] })}</li>` : null))}</ul></header>`
}

function row(one: ClusterStatus, at: number): Markup {
  const { name, state, wave, worker, labels, group, approval } = one
  const labelled = Object.entries(labels).map((pair) => pair.join('='))
  return html`<tr data-state="${state}"${at < pageRows ? null : html` hidden`}><th scope="row">${name}</th> <td>${swatch(state)}${stateWords[state]}</td> <td>${detailText(one)}</td> <td title="wave">${wave}</td> <td title="on">${worker}</td> <td>${labelled.join(' ')}</td> <td title="group">${group}</td> <td title="approved by">${approval?.by ?? null}</td></tr>\n`
}

function clusterTable({ clusters, counts }: FleetStatus): Markup {
  const rank = ({ state, run }: ClusterStatus): number => 2 * states.indexOf(state) + (run?.hasChanges ? 0 : 1)
  const titles = ['Cluster', 'State', 'Detail', 'Wave', 'Worker', 'Labels', 'Group', 'Approved by']
  return html`<div id="filter" class="filter" role="search" hidden>
<label>Name, label, worker or reason<input id="words" type="search"></label>
<label>State<select id="state"><option value="">all</option>${states.map((state) => (counts[state] ? html`<option value="${state}">${stateWords[state]} (${counts[state]})</option>` : null))}</select></label>
</div>
<div class="scroll" tabindex="0" role="group" aria-label="Clusters (table)"><table id="clusters">
<thead><tr>${titles.map((title) => html`<th scope="col">${title}</th>`)}</tr></thead>
<tbody>${clusters.toSorted((a, b) => rank(a) - rank(b)).map(row)}</tbody></table></div>
<p><span id="shown" class="quiet" role="status">The first ${Math.min(pageRows, clusters.length)} are shown. The others need JavaScript.</span> <button id="more" type="button" hidden>Show more</button></p>`
}

function waves({ clusters }: FleetStatus): Markup {
  const begun = clusters.filter(({ wave }) => wave !== null)
  const all = [...Map.groupBy(begun, ({ wave }) => wave ?? 0)].sort(([a], [b]) => b - a)
  const largest = Math.max(...all.map(([, own]) => own.length))
  const rows = all.map(([wave, own]) => [wave, countsText(countStates(own)), bar(countStates(own), largest)])
  const columns = ['Wave', 'Clusters', 'Size']
  if (rows.length === 0) return html`<p>No wave has begun.</p>`
  const earlier = html`<details><summary>${rows.length - 10} earlier waves</summary>${htmlTable('Earlier waves', columns, rows.slice(10))}</details>`
  return html`${htmlTable('The latest first', columns, rows.slice(0, 10))}${rows.length > 10 ? earlier : null}`
}

function group({ id, clusters, unapproved, outline, only, without, warnings }: Group): Markup {
  const marked = (lines: string[], kind: string, words: string) =>
    lines.map((line) => html`<span class="${kind}">${words}: ${line}</span>\n`)
  const differences = html`<p>Compared with the largest group:</p><pre class="log">${marked(only, 'added', 'only here')}${marked(without, 'removed', 'not here')}</pre>`
  return html`<details class="step"><summary><code>${id}</code> ${clustersText(clusters.length)}${unapproved === 0 ? null : html`<span class="badge">${unapproved} not approved</span>`}</summary>
<div class="step-body"><p class="quiet">${namesText(clusters, 10)}</p>${only.length + without.length === 0 ? null : differences}
<pre class="log">${outline.join('\n')}</pre>
${warnings.slice(0, 50).map(({ text, clusters }) => html`<p class="missing">Warning for ${namesText(clusters)}: ${text}</p>`)}</div></details>`
}

export function fleetPage(status: FleetStatus): string {
  const workers = status.workers.map((one) => [one.name, one.host, one.jobs, workerText(one)])
  const decisions = status.decisions
    .toReversed()
    .map(({ at, by, what, plans }) => [timeText(at), by, what, namesText(Object.keys(plans), 3)])
  const groups = html`<p>All plans of a group make the same changes. One approval covers them.</p>${status.groups.map(group)}`
  const folders = 'Each worker has the run folders of its clusters'
  const next = nextSteps(status).map(([why, command]) => html`<li>${why}: <code>${command}</code></li>`)
  const main = withContents(
    [
      ['all', 'Clusters', clusterTable(status)],
      ['waves', 'Waves', waves(status)],
      ['groups', 'Groups', groups],
      ['workers', 'Workers', htmlTable(folders, ['Worker', 'Host', 'Jobs', 'State'], workers)],
      ['decisions', 'Decisions', htmlTable('The latest first', ['When', 'Who', 'What', 'Clusters'], decisions)],
    ],
    next.length === 0 ? null : html`<h2>What you can do</h2><ul class="next">${next}</ul>`,
  )
  return frame(`Fleet ${status.fleet}`, html`${summary(status)}${main}`, script, style)
}
