import { timeLeft } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import type { EngineEvent } from '../engine/operator.ts'
import { eventText, waitingFor } from './event-text.ts'
import { stepHeadings } from './step-headings.ts'

/** Shows the progress of a run. The engine never waits for it. */
export interface Renderer {
  handle(event: EngineEvent): void
  /** Stops drawing while a question is on the screen. */
  pause(): Promise<void>
  resume(): Promise<void>
  /** Releases the screen. */
  close(): Promise<void>
}

/** Milliseconds since the epoch. */
export type Now = () => number

/** A wait gets a line when it begins, then one each 15 s: enough to see progress, few enough to read the log. */
const repeatMs = 15_000

/** Plain lines with the time in UTC: for pipes, CI, NO_COLOR and logs. */
export function plainRenderer(write: (text: string) => void, now: Now): Renderer {
  const headings = stepHeadings()
  const deadlines = new Map<string, { startedMs: number; timeoutMs: number }>()
  const saidAtMs = new Map<string, number>()

  const line = (text: string) => write(`${new Date(now()).toISOString().slice(11, 19)}  ${text}\n`)
  const wait = (key: string, text: string, detail: string) => {
    if (now() - (saidAtMs.get(key) ?? Number.NEGATIVE_INFINITY) < repeatMs) return
    saidAtMs.set(key, now())
    line(`  ${text} (${detail})`)
  }

  const handle = (event: EngineEvent): void => {
    const heading = headings(event)
    if (heading !== null) line(visible(`[${heading.place}] ${heading.step.stepId}: ${heading.step.title}`))
    if (event.kind === 'task-started' || event.kind === 'undo-started') {
      deadlines.set(event.target, { startedMs: now(), timeoutMs: event.timeoutMs })
      saidAtMs.delete(event.target)
    }
    if (event.kind === 'task-said') {
      const { startedMs, timeoutMs } = deadlines.get(event.target) ?? { startedMs: now(), timeoutMs: 0 }
      wait(event.target, visible(`${event.target}: ${event.message}`), timeLeft(startedMs + timeoutMs - now()))
    } else if (event.kind === 'gate-waiting') {
      const text = `waiting: ${waitingFor(event.findings)}`
      wait(event.stepId, text, timeLeft(event.remainingMs))
    } else {
      const text = eventText(event)
      if (text !== null) line(isWithinStep(event) ? `  ${text}` : text)
    }
  }
  return { handle, pause: nothing, resume: nothing, close: nothing }
}

const nothing = async (): Promise<void> => {}

function isWithinStep({ kind }: EngineEvent): boolean {
  return /^(task|undo)-|^(drift|gate-passed|recorded)$/.test(kind)
}
