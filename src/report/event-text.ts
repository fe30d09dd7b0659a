import { awaitedText } from '../access/ssh/run.ts'
import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import { checkpointName } from '../engine/checkpoint-name.ts'
import type { EngineEvent } from '../engine/events.ts'
import type { Difference } from '../engine/json.ts'
import { CLUSTER, type Finding, isBlocking } from '../engine/model.ts'
import { firstFew } from '../model/steps/finding.ts'
import { groupText, mostNamed, warningsOf } from './findings-text.ts'
import { summarise } from './plan-summary.ts'

/** What a gate waits for, one line each. */
export const waitsFor = (findings: readonly Finding[]): string[] =>
  findings
    .filter(isBlocking)
    .map(({ target, title, detail, inProgress }) =>
      visible(
        `${title}. Now${target === undefined ? '' : ` on ${target}`}: ${detail}${inProgress ? `. In progress: ${inProgress}` : ''}`,
      ),
    )

/** File in the run's log folder with all that a gate waits for, when it is more than the screen shows. */
export const waitingFile = 'waiting.txt'
const shownWaits = 2

/** The same for the screen: the first two, and where the rest is. */
export function waitingFor(findings: readonly Finding[]): string {
  const lines = waitsFor(findings)
  const more = lines.length - shownWaits
  const rest = more > 0 ? [`and ${more} more, listed in log/${waitingFile} in the run's folder`] : []
  return [...lines.slice(0, shownWaits).map((line) => `waiting until ${line}`), ...rest].join('\n')
}

/** What moved since the plan was made: `$.rules[3].chain: "A" -> "B"`. */
export function movedText({ path, before, now }: Difference): string {
  const show = (value: unknown) => (value === undefined ? '(nothing)' : JSON.stringify(value))
  return visible(`${path}: ${show(before)} -> ${show(now)}`)
}

/** One event as text, without indentation; null for events that only move a display. */
export function eventText(event: EngineEvent): string | null {
  const lines = linesOf(event)
  return lines === null ? null : [lines].flat().map(visible).join('\n')
}

function linesOf(event: EngineEvent): string | string[] | null {
  switch (event.kind) {
    case 'run-started': {
      const { steps, changes } = summarise(event.plan)
      const what = event.resumed ? 'resuming run' : 'run'
      return `${what} ${event.runId} of plan ${event.plan.id} on ${event.plan.cluster}: ${steps} steps, ${changes} changes`
    }
    case 'lock-taken': {
      const unasked = event.unasked.length === 0 ? '' : `; no answer yet from: ${event.unasked.join(', ')}`
      const tookOver = event.tookOver ? ' (this run still had the lock)' : ''
      return `locked: ${firstFew(event.places, mostNamed)}${tookOver}${unasked}`
    }
    case 'locks-awaited':
      return `waiting for an answer: ${event.places.join(', ')}`
    case 'node-awaited':
      return awaitedText(event)
    case 'nodes-down':
      return event.nodes.map(({ name, error }) => `continuing without ${name}: ${error}`)
    case 'journal-mended':
      return `the journal's last line (${event.line}) was incomplete, so migrate moved that line to ${event.asideName}`
    case 'release-changed': {
      const list = (what: string, ids: readonly string[]) => (ids.length === 0 ? '' : `. ${what}: ${ids.join(', ')}`)
      return (
        `migrate ${event.from} planned this run, and migrate ${event.to} continues it with the planned steps` +
        list('Checks and rollback steps that this version adds', event.gained) +
        list('New steps that this run leaves out', event.leftOut) +
        list('Steps that are no longer needed', event.lost)
      )
    }
    case 'step-skipped':
      return `skipped ${event.stepId}${event.supersededBy ? `, because ${event.supersededBy} follows` : ''}`
    case 'wave-started':
      return event.targets.length === 1
        ? null
        : `next are ${event.targets.length} nodes at once, with ${event.left || 'none'} left after them: ${firstFew(event.targets, 5)}`
    case 'task-in-doubt':
      return `${event.target}: checking whether the interrupted change was completed`
    case 'task-started':
      return `${event.target}: ${event.summary} (at most ${duration(event.timeoutMs)})`
    case 'task-noted':
      return event.message
    case 'task-done':
      return `${event.target}: done after ${duration(event.durationMs)}`
    case 'task-found-done':
      return `${event.target}: no change needed`
    case 'task-failed':
      return `${event.target}: ${event.inDoubt ? 'UNKNOWN RESULT' : 'FAILED'}: ${event.error.replace(/\n\s*/g, ' ')}`
    case 'drift':
      return `${event.target}: changed since the plan was made: ${event.moved.map(movedText).join('; ')}`
    case 'gate-passed':
      return ['passed', ...warningsOf(event.findings).map((one) => `warning: ${groupText(one)}`)]
    case 'recorded':
      return `saved the record "${event.name}" in ${event.file}`
    case 'rollback-started':
      return `rolling back ${event.to === null ? 'everything' : `to ${checkpointName(event.to)}`}`
    case 'round-started': {
      const nodes = [...new Set(event.steps.flatMap(({ targets }) => targets))].filter((target) => target !== CLUSTER)
      return `${event.title}${nodes.length > 0 ? `: ${firstFew(nodes)}` : ''}`
    }
    case 'round-waiting':
      return `waiting for ${event.what}`
    case 'undo-started':
      return `${event.target}: rolling back ${event.stepId}: ${event.how} (at most ${duration(event.timeoutMs)})`
    case 'undo-done':
      return `${event.target}: rolled back after ${duration(event.durationMs)}`
    case 'undo-failed':
      return `${event.target}: rollback ${event.inDoubt ? 'has an UNKNOWN RESULT' : 'FAILED'}: ${event.error}`
    case 'rollback-finished':
      return event.to === null ? 'everything is rolled back' : `rolled back to ${checkpointName(event.to)}`
    case 'stopped':
      return event.reason.replaceAll('.\n', '. ').replaceAll('\n', '; ')
    case 'stop-requested':
      return 'stopping after the current task; press Ctrl-C again to stop at once'
    case 'run-finished':
      return 'the run is finished'
    default:
      return null
  }
}
