import wrapAnsi from 'wrap-ansi'
import { timeLeft } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import type { EngineEvent } from '../engine/events.ts'
import { eventText, waitingFor } from './event-text.ts'
import { FoldedDisplay, mostRows } from './folded-display.ts'
import type { Now, Renderer } from './renderer.ts'
import { StepDisplay } from './step-display.ts'
import { stepHeadings } from './step-headings.ts'

export interface Live {
  until?: string | undefined
  /** A rollback in rounds shows each of its steps. */
  verbose?: boolean | undefined
  /** What the probes see, in a few words. Asked each second while a step is on the screen. */
  probes?(): string | null
}

/** A run on a terminal. Each step is a list of its targets with spinners, drawn by listr2. The rest is plain lines. */
export function liveRenderer(stream: NodeJS.WriteStream, now: Now, { until, verbose, probes }: Live = {}): Renderer {
  const headings = stepHeadings(until)
  let progress = ''
  let undoTargets = new Map<string, readonly string[]>()
  let display: StepDisplay | null = null
  let undoing = ''
  /** While one display shows a whole round of a rollback: the last step of each target. */
  let lastSteps: Map<string, string> | null = null
  /** Printed when the step's display closes, because the display shows only the last message. */
  const noted: string[] = []
  /** Only one display can draw at a time: the next one waits until the last one has released the screen. */
  let queue: Promise<unknown> = Promise.resolve()
  const tick = () => display?.tick([progress, probes?.()].filter(Boolean).join('. '))
  const ticker = setInterval(tick, 1000)
  ticker.unref()

  /** The terminal would break a line in the middle of a word. */
  const print = (text: string) => {
    const lines = wrapAnsi(text, stream.columns || Number.POSITIVE_INFINITY, { trim: false })
    queue = queue.then(() => stream.write(`${lines}\n`))
  }
  const close = (isCutShort = false) => {
    const last = display
    display = null
    if (last !== null) queue = queue.then(() => last.close(isCutShort))
    for (const text of noted.splice(0)) print(text)
  }
  const open = (title: string, targets: readonly string[], parallel: boolean) => {
    close()
    const Display = targets.length > mostRows ? FoldedDisplay : StepDisplay
    const next = new Display(title, targets, parallel, stream, now)
    display = next
    tick()
    queue = queue.then(() => next.begin())
  }

  const handle = (event: EngineEvent): void => {
    const text = eventText(event) ?? ''
    const heading = headings(event)
    if (heading === 'hidden') return
    if (heading !== null) {
      const { place, step, targets } = heading
      progress = visible(heading.progress)
      const overlap = step.order !== 'serial' || step.waves !== undefined
      open(visible(`[${place}] ${step.title}`), targets.length > 0 ? targets : [step.kind], overlap)
    }
    switch (event.kind) {
      case 'rollback-started':
        progress = ''
        undoTargets = new Map(event.steps.map(({ stepId, targets }) => [stepId, targets]))
        close()
        print(text)
        break
      case 'nodes-down': {
        const answers = (target: string) => !event.nodes.some(({ name }) => name === target)
        undoTargets = new Map([...undoTargets].map(([stepId, targets]) => [stepId, targets.filter(answers)]))
        close()
        print(text)
        break
      }
      case 'round-waiting':
        close()
        if (undoing !== text) print(text)
        undoing = text
        break
      case 'round-started':
        undoing = ''
        undoTargets = new Map(event.steps.map(({ stepId, targets }) => [stepId, targets]))
        if (verbose) break
        lastSteps = new Map(event.steps.flatMap(({ stepId, targets }) => targets.map((target) => [target, stepId])))
        open(visible(event.title), [...lastSteps.keys()], true)
        break
      case 'undo-started':
        if (lastSteps !== null) {
          display?.started(event.target, visible(event.target), event.timeoutMs)
          break
        }
        if (undoing !== event.stepId) {
          undoing = event.stepId
          open(visible(`roll back ${event.stepId}`), undoTargets.get(event.stepId) ?? [event.target], true)
        }
        display?.started(event.target, text, event.timeoutMs)
        break
      case 'task-started':
        display?.started(event.target, visible(`${event.target}: ${event.summary}`), event.timeoutMs)
        break
      case 'task-said':
        display?.said(event.target, visible(event.message), event.remainingMs)
        break
      case 'node-awaited':
        if (display === null) print(text)
        else display.awaited(event.node, text)
        break
      case 'task-noted':
        if (display === null) print(text)
        else noted.push(text)
        display?.said(event.target, text)
        break
      case 'task-in-doubt':
        display?.said(event.target, text)
        break
      case 'gate-waiting':
        display?.said('gate', `${waitingFor(event.findings)} (${timeLeft(event.remainingMs)})`)
        break
      case 'task-done':
      case 'task-found-done':
        display?.ended(event.target, text, false)
        break
      case 'undo-done':
        if (lastSteps === null) display?.ended(event.target, text, false)
        else if (lastSteps.get(event.target) === event.stepId)
          display?.ended(event.target, visible(event.target), false)
        break
      case 'task-failed':
      case 'undo-failed':
        display?.ended(event.target, text, true)
        break
      case 'gate-passed':
        display?.ended('gate', text, false)
        break
      case 'recorded':
        display?.ended('record', text, false)
        break
      case 'checkpoint':
        close()
        break
      // The rows show a wave, and the question about a drift shows that.
      case 'wave-started':
      case 'drift':
        break
      // The final error shows the reason, and what to do next.
      case 'stopped':
        close(true)
        break
      case 'locks-awaited':
      case 'run-finished':
      case 'rollback-finished':
        close()
        print(text)
        break
      default:
        if (text !== '') print(text)
    }
  }
  return {
    handle,
    async pause() {
      await queue
      display?.pause()
    },
    async resume() {
      display?.continue()
    },
    async close() {
      clearInterval(ticker)
      close(true)
      await queue
    },
  }
}
