import { timeLeft } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import type { EngineEvent } from '../engine/events.ts'
import { eventText, waitingFor } from './event-text.ts'
import { stepHeadings } from './step-headings.ts'
import { clockTime } from './times.ts'

/** Shows the progress of a run. The engine never waits for it. */
export interface Renderer {
  handle(event: EngineEvent): void
  /** Stops drawing while a question is on the screen. */
  paused?<Answer>(question: () => Promise<Answer>): Promise<Answer>
  /** Releases the screen. */
  close?(): void
}

/** Milliseconds since the epoch. */
export type Now = () => number

/** A wait gets a line when it begins, then one each 15 s: enough to see progress, few enough to read the log. */
const repeatMs = 15_000

interface Wait {
  text: string
  /** While this stays the same, there is no news. */
  gist: string
  again: string
}

/** A finding that only grows older is no news: "its last heartbeat 30 s ago". */
const ages = /\b\d+ s ago/g

/** Plain lines with the time in UTC: for pipes, CI, NO_COLOR and logs. */
export function plainRenderer(write: (text: string) => void, now: Now, until?: string, verbose = false): Renderer {
  const headings = stepHeadings(until)
  const deadlines = new Map<string, number>()
  const said = new Map<string, { atMs: number; gist: string }>()

  let isInRounds = false

  const line = (text: string, indent = '') => {
    for (const part of text.split('\n')) write(`${clockTime(now())}  ${indent}${part}\n`)
  }
  /** Says `text` when it is news, and otherwise only `again`. */
  const wait = (key: string, { text, gist, again }: Wait, leftMs: number | undefined) => {
    const last = said.get(key)
    if (last !== undefined && now() - last.atMs < repeatMs) return
    said.set(key, { atMs: now(), gist })
    line(`${last?.gist === gist ? again : text}${leftMs === undefined ? '' : ` (${timeLeft(leftMs)})`}`, '  ')
  }

  const handle = (event: EngineEvent): void => {
    const heading = headings(event)
    if (heading === 'hidden') return
    if (heading?.beginsPhase) line(visible(heading.progress))
    if (heading !== null) line(visible(`[${heading.place}] ${heading.step.stepId}: ${heading.step.title}`))
    if (event.kind === 'task-started' || event.kind === 'undo-started') {
      deadlines.set(event.target, now() + event.timeoutMs)
      said.delete(event.target)
    }
    // No event tells the limit of a task that is only checked again.
    if (event.kind === 'task-in-doubt') deadlines.delete(event.target)
    isInRounds ||= event.kind === 'round-started'
    // The round's own line says enough.
    if (isInRounds && !verbose && (event.kind === 'undo-started' || event.kind === 'undo-done')) return
    if (event.kind === 'task-said') {
      if (event.remainingMs !== undefined) deadlines.set(event.target, now() + event.remainingMs)
      const deadlineMs = deadlines.get(event.target)
      const text = visible(`${event.target}: ${event.message}`)
      const again = event.message.startsWith('waiting') ? visible(`${event.target}: still waiting`) : text
      wait(event.target, { text, gist: text, again }, deadlineMs === undefined ? undefined : deadlineMs - now())
    } else if (event.kind === 'round-waiting') {
      const text = eventText(event) ?? ''
      wait(text, { text, gist: text, again: text }, undefined)
    } else if (event.kind === 'gate-waiting') {
      const text = waitingFor(event.findings)
      wait(event.stepId, { text, gist: text.replace(ages, ''), again: 'still waiting' }, event.remainingMs)
    } else {
      const text = eventText(event)
      if (text !== null) line(text, isWithinStep(event) ? '  ' : '')
    }
  }
  return { handle }
}

function isWithinStep({ kind }: EngineEvent): boolean {
  return /^(task|undo|wave)-|^(drift|node-awaited|gate-passed|recorded)$/.test(kind)
}
