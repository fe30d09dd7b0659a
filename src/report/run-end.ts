import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import { flannelDatapath } from '../cluster/firewall/datapath.ts'
import { flannelBridge } from '../cluster/flannel/names.ts'
import { correctionsIn } from '../cluster/policies/earlier-releases/correction.ts'
import type { Plan } from '../engine/model.ts'
import { nextCommandText } from '../engine/next-commands.ts'
import type { JournalEntry } from '../engine/records.ts'
import { foldState, notUndone, type RunState } from '../engine/state.ts'
import { outagesOf } from '../evidence/outages/outages.ts'
import type { Facts } from '../model/facts/facts.ts'
import { firstFew } from '../model/steps/finding.ts'
import { restsSwitchedBack } from '../moves/checkpoints.ts'
import { afterSwitchBack, switchedBack } from '../moves/in-place/trial.ts'
import { stageAtRest } from '../moves/stages/failed.ts'
import type { Attempt } from '../traffic/probes/attempts.ts'
import { interruptedBy, type RunData, uninterruptedText, unmeasuredText } from './interrupted.ts'
import { acceptedIn, lastVerdict } from './last-verdict.ts'
import { expectedOf, isOverdue, meantSilences, type StepOutage } from './outages.ts'
import { movesToCilium } from './plan-summary.ts'
import { toDoText } from './status-text.ts'
import { indentedTable, paragraph } from './table.ts'

export interface RunEnd extends Omit<RunData, 'pairs'> {
  attempts: readonly Attempt[]
  /** What the run recorded before its first change, and at its end. */
  before: Facts | null
  after: Facts | null
  /** With the cluster's plans and runs. */
  stateDir: string
}

/** The last lines of a run or a rollback: the verdict, what was interrupted, what the owner has, and what to do next. */
export function runEndText(end: RunEnd, width: number): string {
  const state = foldState(end.journal)
  const next = nextLines(end.plan, state, width).join('\n')
  const toDos = toDoText(state, width, endsWithRollback(end.journal) ? beginningOf(end.journal) : undefined)
  return `\n${verdictText(end.journal, width)}${interruptedText(end, width)}${toDos}${state.finished === 'done' ? ownedText(end, state, width) : ''}${next}\n`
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

/** What stays with the owner of the cluster after a run. */
function ownedText(end: RunEnd, state: RunState, width: number): string {
  const { plan, journal, stateDir } = end
  const corrected = [...state.steps.values()]
    .flatMap(({ tasks }) => [...tasks.values()].flatMap(notUndone))
    .flatMap(({ change }) => correctionsIn(change))
  const names = [...new Set(corrected.map(({ policy }) => policy))]
  const accepted = acceptedIn(plan, journal)
  const setsValues = plan.steps.some(({ stepId }) => /^(cilium-alone|policies-on|(.+-)?strategy)$/.test(stepId))
  const rows = [
    names.length > 0 && [
      'corrections',
      `of the NetworkPolicies ${firstFew(names, 5)}. To remove them: migrate run --runbook after-update`,
    ],
    accepted.length > 0 && ['accepted harms', firstFew(accepted, 10)],
    movesToCilium(plan) && ['firewall rules', `those for ${flannelsParts(end)} can go, once you need no rollback`],
    setsValues && [
      "Cilium's values",
      'to manage Cilium with Flux, Argo CD or helm, use the files that this command writes: migrate export FOLDER. If you apply Helm values that lack some of the exported ones, pods can lose their network',
    ],
    ['folder to keep', `${stateDir}, with the inventory. A rollback needs both`],
  ].filter((row) => row !== false)
  const lines = rows.flatMap(([name = '', text = '']) => paragraph(visible(text), width, `  ${name.padEnd(17)}`))
  return `You now have:\n${lines.join('\n')}\n`
}

function flannelsParts({ before, after }: RunEnd): string {
  // Cilium's tunnel has flannel's port, unless it was given another.
  const taken = Number(after?.kube.cilium.config?.['tunnel-port']) || 8472
  const ports = (before ? flannelDatapath(before).listeners : []).filter(({ port }) => port !== taken)
  return [
    ...ports.map(({ port }) => `flannel's UDP port ${port}`),
    `flannel's interfaces, such as ${flannelBridge},`,
  ].join(' and for ')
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

/** Of what has just ended. A rollback counts only its own attempts, so that no outage of the run goes on in it. */
export function ownOutages(end: RunEnd) {
  const sinceMs = beginningOf(end.journal)
  const own = end.attempts.filter(({ atMs }) => atMs >= sinceMs)
  const pairs = outagesOf(own, meantSilences(end.before, end.after))
  return { pairs, ...interruptedBy({ ...end, pairs }, sinceMs) }
}

export function interruptedText(end: RunEnd, width: number): string {
  const { rows, steps, probed, ended, cut, podWaitMs } = ownOutages(end)
  const cells = rows.map(({ name, value, note }) => [name, `${value} (${note})`])
  if (probed.length === 0) cells.push(['connections', 'not measured'])
  const longest = cut
    .slice(0, 1)
    .map(({ id, longestMs }) => `Longest: ${duration(longestMs)}, on a connection to ${id.slice(id.indexOf('>') + 1)}`)
  const waited = podWaitMs === null ? [] : [`New pods waited up to ${duration(podWaitMs)} for their network.`]
  const unmeasured = rows.length === 0 || ended.length > 0 ? unmeasuredText({ probed, ended }) : []
  return `${[
    ...(rows.length === 0 ? [uninterruptedText(probed)] : ['Interrupted:', ...indentedTable(cells, width)]),
    ...[...longest, ...overdueText(steps), ...unmeasured, ...waited].flatMap((text) =>
      paragraph(visible(text), width, '', '  '),
    ),
  ].join('\n')}\n`
}

function overdueText(steps: readonly StepOutage[]): string[] {
  const overdue = steps
    .flatMap((step) => {
      const lengths = (step.pairs ?? [])
        .filter((one) => !one.beforehand && isOverdue(one, expectedOf(step, one.pair)))
        .map(({ ms }) => ms)
      return lengths.length === 0 ? [] : [{ stepId: step.stepId, ms: Math.max(...lengths) }]
    })
    .toSorted((a, b) => b.ms - a.ms)
    .map(({ stepId, ms }) => `${duration(ms)} in step ${stepId}`)
  return overdue.length === 0 ? [] : [`Interrupted for longer than the plan announced: ${firstFew(overdue)}`]
}
