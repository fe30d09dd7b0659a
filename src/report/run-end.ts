import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import type { Plan } from '../engine/model.ts'
import { nextCommandText } from '../engine/next-commands.ts'
import type { JournalEntry } from '../engine/records.ts'
import { foldState, type RunState } from '../engine/state.ts'
import { outagesOf, type PairOutages } from '../evidence/outages/outages.ts'
import { restsSwitchedBack } from '../moves/checkpoints.ts'
import { longestPodWaitMs } from '../moves/gentle-restart/new-pods.ts'
import { afterSwitchBack, switchedBack } from '../moves/in-place/trial.ts'
import { stageAtRest } from '../moves/stages/failed.ts'
import type { Attempt } from '../traffic/probes/attempts.ts'
import { lastVerdict } from './last-verdict.ts'
import { expectedOf, isOverdue, type StepOutage, stepOutages, toTheApi } from './outages.ts'
import { toDoText } from './status-text.ts'
import { indentedTable, paragraph } from './table.ts'

export interface RunEnd {
  plan: Plan
  /** Up to the end of the run or the rollback. */
  journal: readonly JournalEntry[]
  attempts: readonly Attempt[]
  /** As `outagesOf` takes it. */
  silentFromMs(id: string): number | null
  /** Pairs that also failed before the run. */
  beforehand: readonly string[]
}

/** The last lines of a run or a rollback: the verdict, what was interrupted, and what to do next. The report has the rest. */
export function runEndText(end: RunEnd, width: number): string {
  const state = foldState(end.journal)
  const next = nextLines(end.plan, state, width).join('\n')
  const toDos = toDoText(state, width, endsWithRollback(end.journal) ? beginningOf(end.journal) : undefined)
  return `\n${verdictText(end.journal, width)}${interruptedText(end, width)}${toDos}${handOverText(end.plan, state, width)}${next}\n`
}

/** Under each heading. */
const mostDetails = 3

const verdictText = (journal: readonly JournalEntry[], width: number): string =>
  lastVerdict(journal)
    .flatMap(({ heading, details }) => [
      `${heading}:`,
      ...details.slice(0, mostDetails).flatMap((detail) => paragraph(visible(detail), width, '  - ')),
      ...(details.length > mostDetails ? [`  and ${details.length - mostDetails} more: migrate verify`] : []),
    ])
    .map((line) => `${line}\n`)
    .join('')

export const interruptedText = (end: RunEnd, width: number): string =>
  `${interruptedLines(end, width).join('\n')}\n${podWaitText(end.journal)}`

function podWaitText(journal: readonly JournalEntry[]): string {
  const sinceMs = beginningOf(journal)
  const longestMs = longestPodWaitMs(journal.filter(({ time }) => Date.parse(time) >= sinceMs))
  return longestMs === null ? '' : `New pods waited up to ${duration(longestMs)} for their network.\n`
}

/** After a run that has given Cilium its last values. */
function handOverText({ steps }: Plan, { finished }: RunState, width: number): string {
  const setsValues = steps.some(({ stepId }) => /^(cilium-alone|policies-on|(.+-)?strategy)$/.test(stepId))
  if (finished !== 'done' || !setsValues) return ''
  const text =
    'To manage Cilium with Flux, Argo CD or helm, use the files that this command writes: migrate export FOLDER. If you apply Helm values that lack some of the exported ones, pods can lose their network.'
  return `${paragraph(text, width).join('\n')}\n`
}

const nextLines = (plan: Plan, state: RunState, width: number): string[] =>
  restsSwitchedBack(state)
    ? [...paragraph(`Switched back: ${switchedBack}.`, width), ...afterSwitchBack]
    : paragraph(nextCommands(plan, state), width, 'Next: ')

function nextCommands(plan: Plan, state: RunState): string {
  if (stageAtRest(plan, state) !== undefined)
    return `the run is unfinished. If you have changed your values: migrate run. To continue with the values that it began with: ${nextCommandText(state)}`
  if (state.finished === null) return `the run is unfinished: ${nextCommandText(state)}`
  return state.records.has('before')
    ? 'migrate verify (compares with before), migrate report (all details)'
    : 'migrate report (all details)'
}

const isEnd = ({ kind }: JournalEntry): boolean => kind === 'run-finished' || kind === 'rollback-finished'

const endsWithRollback = (journal: readonly JournalEntry[]): boolean =>
  journal.findLast(isEnd)?.kind === 'rollback-finished'

/** When what has just ended began. A rollback does not repeat the outages of its run. */
function beginningOf(journal: readonly JournalEntry[]): number {
  const last = journal.findLastIndex(isEnd)
  const own = journal.slice(journal.slice(0, Math.max(0, last)).findLastIndex(isEnd) + 1)
  const first = endsWithRollback(journal) ? own.find(({ kind }) => kind === 'rollback-started') : own[0]
  return first === undefined ? 0 : Date.parse(first.time)
}

/** Those of what has just ended. A rollback counts only its own attempts, so that no outage of the run goes on in it. */
export function ownOutages({ plan, journal, attempts, silentFromMs, beforehand }: RunEnd) {
  const sinceMs = beginningOf(journal)
  const pairs = outagesOf(
    attempts.filter(({ atMs }) => atMs >= sinceMs),
    silentFromMs,
  )
  const isOwn = ({ endMs }: { endMs: number | null }) => endMs === null || endMs >= sinceMs
  const steps = stepOutages(plan, journal, pairs, beforehand).map((step) => ({
    ...step,
    lasted: step.lasted?.filter(isOwn) ?? null,
  }))
  return { pairs, steps }
}

function interruptedLines(end: RunEnd, width: number): string[] {
  const { pairs, steps } = ownOutages(end)
  const probed = pairs.filter(({ workedAtFirst }) => workedAtFirst)
  const api = apiRows(steps)
  // The journal knows better how long the API was down than a few connections to it.
  const connections = probed.filter(({ id }) => api.length === 0 || !toTheApi.test(id))
  const rows = [...api, ...connectionRows(connections)]
  if (rows.length === 0) {
    if (probed.length === 0) return ['Interruptions were not measured.']
    const count = probed.length === 1 ? 'the one probed connection' : `the ${probed.length} probed connections`
    return [`No interruption on ${count}. Other connections were not measured.`]
  }
  return [
    'Interrupted:',
    ...indentedTable([...rows, ...(probed.length === 0 ? [['connections', 'not measured']] : [])], width),
    ...longestLines(connections, width),
    ...overdueLines(steps, width),
  ]
}

function apiRows(steps: readonly StepOutage[]): string[][] {
  return steps.flatMap(({ lasted, expectedMs }) =>
    (lasted ?? []).map(({ startMs, endMs, wayBack }) => {
      if (endMs === null) return ['Kubernetes API', 'STILL DOWN']
      const planned = wayBack || expectedMs === null ? '' : ` (planned: about ${duration(expectedMs)})`
      return ['Kubernetes API', `down for ${duration(endMs - startMs)}${planned}`]
    }),
  )
}

/** By what stands before the colon of a pair's destination. Pods have nothing there. */
const destinations: ReadonlyMap<string, string> = new Map([
  ['service', 'Services'],
  ['dns', 'DNS'],
  ['ingress', 'ingresses'],
  ['load-balancer', 'LoadBalancers'],
  ['node-port', 'NodePorts'],
  ['host-port', 'host ports'],
  ['node', 'nodes'],
  ['external', 'external hosts'],
])

function destinationOf({ id }: PairOutages): string {
  if (toTheApi.test(id)) return 'Kubernetes API'
  const kind = />([a-z-]+):/.exec(id)?.[1]
  return kind === undefined ? 'pods' : (destinations.get(kind) ?? kind)
}

/** One row for each kind of destination, the longest outage first. */
function connectionRows(pairs: readonly PairOutages[]): string[][] {
  return [...Map.groupBy(pairs, destinationOf)]
    .map(([name, all]) => {
      const cut = all.filter(({ outages }) => outages.length > 0)
      const longestMs = Math.max(...cut.flatMap(({ outages }) => outages.map(({ lengthMs }) => lengthMs)))
      return { name, longestMs, cut: cut.length, all: all.length }
    })
    .filter(({ cut }) => cut > 0)
    .toSorted((a, b) => b.longestMs - a.longestMs)
    .map(({ name, longestMs, cut, all }) => [
      name,
      `up to ${duration(longestMs)} at a time, on ${cut} of ${all} probed connections`,
    ])
}

function longestLines(pairs: readonly PairOutages[], width: number): string[] {
  const [longest] = pairs
    .flatMap(({ id, outages }) => outages.map(({ lengthMs }) => ({ id, lengthMs })))
    .toSorted((a, b) => b.lengthMs - a.lengthMs)
  if (longest === undefined) return []
  const to = visible(longest.id.slice(longest.id.indexOf('>') + 1))
  return paragraph(`Longest: ${duration(longest.lengthMs)}, on a connection to ${to}`, width, '', '  ')
}

/** Names and steps that are listed. The others are counted. */
const listed = 3

function overdueLines(steps: readonly StepOutage[], width: number): string[] {
  const overdue = steps
    .flatMap((step) => {
      const lengths = (step.pairs ?? [])
        .filter((one) => !one.beforehand && isOverdue(one, expectedOf(step, one.pair)))
        .map(({ ms }) => ms)
      return lengths.length === 0 ? [] : [{ stepId: step.stepId, ms: Math.max(...lengths) }]
    })
    .toSorted((a, b) => b.ms - a.ms)
    .map(({ stepId, ms }) => `${duration(ms)} in step ${visible(stepId)}`)
  if (overdue.length === 0) return []
  const rest = overdue.length > listed ? ` and ${overdue.length - listed} more` : ''
  return paragraph(
    `Interrupted for longer than the plan announced: ${overdue.slice(0, listed).join(', ')}${rest}`,
    width,
    '',
    '  ',
  )
}
