import { awaitedText } from '../access/ssh/run.ts'
import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import { checkpointName } from '../engine/checkpoint-name.ts'
import type { Difference } from '../engine/json.ts'
import { CLUSTER, type Finding, isBlocking } from '../engine/model.ts'
import type { EngineEvent } from '../engine/operator.ts'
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

const notes: Partial<Record<EngineEvent['kind'], string>> = {
  'stop-requested': 'stopping after the current task; press Ctrl-C again to stop at once',
  'run-finished': 'the run is finished',
}

/** One event as text, without indentation; null for events that only move a display. */
export function eventText(event: EngineEvent): string | null {
  switch (event.kind) {
    case 'run-started': {
      const { steps, changes } = summarise(event.plan)
      const what = event.resumed ? 'resuming run' : 'run'
      return visible(
        `${what} ${event.runId} of plan ${event.plan.id} on ${event.plan.cluster}: ${steps} steps, ${changes} changes`,
      )
    }
    case 'lock-taken': {
      const unasked = event.unasked.length === 0 ? '' : `; no answer yet from: ${event.unasked.join(', ')}`
      const tookOver = event.tookOver ? ' (this run still had the lock)' : ''
      return visible(`locked: ${firstFew(event.places, mostNamed)}${tookOver}${unasked}`)
    }
    case 'locks-awaited':
      return visible(`waiting for an answer: ${event.places.join(', ')}`)
    case 'node-awaited':
      return visible(awaitedText(event))
    case 'nodes-down':
      return event.nodes.map(({ name, error }) => visible(`continuing without ${name}: ${error}`)).join('\n')
    case 'journal-mended':
      return visible(
        `the journal's last line (${event.line}) was incomplete, so migrate moved that line to ${event.asideName}`,
      )
    case 'release-changed': {
      const list = (what: string, ids: readonly string[]) => (ids.length === 0 ? '' : `. ${what}: ${ids.join(', ')}`)
      return visible(
        `migrate ${event.from} planned this run, and migrate ${event.to} continues it with the planned steps` +
          list('Checks and rollback steps that this version adds', event.gained) +
          list('New steps that this run leaves out', event.leftOut) +
          list('Steps that are no longer needed', event.lost),
      )
    }
    case 'step-skipped':
      return visible(`skipped ${event.stepId}${event.supersededBy ? `, because ${event.supersededBy} follows` : ''}`)
    case 'wave-started':
      return event.targets.length === 1
        ? null
        : visible(
            `next are ${event.targets.length} nodes at once, with ${event.left || 'none'} left after them: ${firstFew(event.targets, 5)}`,
          )
    case 'task-in-doubt':
      return visible(`${event.target}: checking whether the interrupted change was completed`)
    case 'task-started':
      return visible(`${event.target}: ${event.summary} (at most ${duration(event.timeoutMs)})`)
    case 'task-noted':
      return visible(event.message)
    case 'task-done':
      return visible(`${event.target}: done after ${duration(event.durationMs)}`)
    case 'task-found-done':
      return visible(`${event.target}: no change needed`)
    case 'task-failed':
      return visible(
        `${event.target}: ${event.inDoubt ? 'UNKNOWN RESULT' : 'FAILED'}: ${event.error.replace(/\n\s*/g, ' ')}`,
      )
    case 'drift':
      return `${visible(event.target)}: changed since the plan was made: ${event.moved.map(movedText).join('; ')}`
    case 'gate-passed':
      return ['passed', ...warningsOf(event.findings).map((one) => `warning: ${groupText(one)}`)]
        .map(visible)
        .join('\n')
    case 'recorded':
      return visible(`saved the record "${event.name}" in ${event.file}`)
    case 'rollback-started':
      return visible(`rolling back ${event.to === null ? 'everything' : `to ${checkpointName(event.to)}`}`)
    case 'round-started': {
      const nodes = [...new Set(event.steps.flatMap(({ targets }) => targets))].filter((target) => target !== CLUSTER)
      return visible(`${event.title}${nodes.length > 0 ? `: ${firstFew(nodes)}` : ''}`)
    }
    case 'round-waiting':
      return visible(`waiting for ${event.what}`)
    case 'undo-started':
      return visible(
        `${event.target}: rolling back ${event.stepId}: ${event.how} (at most ${duration(event.timeoutMs)})`,
      )
    case 'undo-done':
      return visible(`${event.target}: rolled back after ${duration(event.durationMs)}`)
    case 'undo-failed':
      return visible(`${event.target}: rollback ${event.inDoubt ? 'has an UNKNOWN RESULT' : 'FAILED'}: ${event.error}`)
    case 'rollback-finished':
      return event.to === null ? 'everything is rolled back' : visible(`rolled back to ${checkpointName(event.to)}`)
    case 'stopped':
      return visible(event.reason.replaceAll('.\n', '. ').replaceAll('\n', '; '))
    default:
      return notes[event.kind] ?? null
  }
}
