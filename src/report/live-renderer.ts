import { timeLeft } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import type { EngineEvent } from '../engine/events.ts'
import { eventText, waitingFor } from './event-text.ts'
import { liveArea } from './live-area.ts'
import type { Now, Renderer } from './renderer.ts'
import { indented, stepDisplay } from './step-display.ts'
import { stepHeadings } from './step-headings.ts'

export interface Live {
  until?: string | undefined
  /** A rollback in rounds shows each of its steps. */
  verbose?: boolean | undefined
  /** What the probes see, in a few words. Asked while a step is on the screen. */
  probes?(): string | null
}

/** A run on a terminal. What has ended is printed. Below it, what is at work has a spinner. */
export function liveRenderer(stream: NodeJS.WriteStream, now: Now, { until, verbose, probes }: Live = {}): Renderer {
  const headings = stepHeadings(until)
  let display: ReturnType<typeof stepDisplay> | null = null
  let progress = ''
  /** The steps of a rollback, or of its present round. */
  let toUndo: readonly { stepId: string; targets: readonly string[] }[] = []
  /** The step that is being undone, or what a round waits for. */
  let undoing = ''
  /** While one display shows a whole round: the last step of each target. */
  let lastSteps: Map<string, string> | null = null
  /** While a question is on the screen: the lines that wait for its answer. */
  let held: string[] | null = null

  const area = liveArea(stream, (spinner) => [
    ...(display?.lines(spinner) ?? []),
    `${spinner} ${[progress, probes?.()].filter(Boolean).join('. ')}`,
  ])
  const print = (lines: readonly string[] = []) => (held === null ? area.print(lines) : held.push(...lines))
  const close = (isCutShort = false) => {
    area.hide()
    print(display?.lastLines(isCutShort))
    display = null
  }
  const open = (title: string, targets: number) => {
    close()
    print([visible(title)])
    display = stepDisplay(targets, now)
    if (held === null) area.show()
    return display
  }

  const handle = (event: EngineEvent): unknown => {
    const text = eventText(event) ?? ''
    const heading = headings(event)
    if (heading === 'hidden') return
    if (heading !== null) {
      const { place, step, targets } = heading
      progress = visible(heading.progress)
      const { started } = open(`[${place}] ${step.title}`, targets.length)
      if (step.kind !== 'change') started(step.stepId, step.kind === 'gate' ? 'checking' : 'reading')
    }
    switch (event.kind) {
      case 'task-started':
        return display?.started(event.target, visible(`${event.target}: ${event.summary}`), event.timeoutMs)
      case 'task-in-doubt':
        return display?.started(event.target, text)
      case 'task-said':
        return display?.said(event.target, visible(event.message), event.remainingMs)
      case 'gate-waiting':
        return display?.said(event.stepId, `${waitingFor(event.findings)} (${timeLeft(event.remainingMs)})`)
      case 'node-awaited': {
        const working = display?.working() ?? []
        const row = working.includes(event.node) ? event.node : working[0]
        return row === undefined ? print([text]) : display?.said(row, text)
      }
      case 'task-noted':
        return print([indented(text)])
      case 'task-done':
      case 'task-found-done':
      case 'task-failed':
      case 'undo-failed':
        return print(display?.ended(event.target, text, event.kind.endsWith('-failed')))
      case 'gate-passed':
      case 'recorded':
        return print(display?.ended(event.stepId, text, false))
      case 'rollback-started':
        close()
        ;[toUndo, undoing, progress] = [event.steps, '', '']
        return print([text])
      case 'round-started':
        ;[toUndo, undoing] = [event.steps, '']
        if (verbose) return
        lastSteps = new Map(toUndo.flatMap(({ stepId, targets }) => targets.map((target) => [target, stepId])))
        return open(event.title, lastSteps.size)
      case 'round-waiting':
        close()
        if (undoing !== text) print([text])
        undoing = text
        return
      case 'undo-started':
        if (lastSteps === null && undoing !== event.stepId)
          open(`roll back ${event.stepId}`, toUndo.find(({ stepId }) => stepId === event.stepId)?.targets.length ?? 1)
        undoing = event.stepId
        return display?.started(event.target, lastSteps ? visible(event.target) : text, event.timeoutMs)
      case 'undo-done':
        if (lastSteps !== null && lastSteps.get(event.target) !== event.stepId) return
        return print(display?.ended(event.target, lastSteps ? visible(event.target) : text, false))
      // The rows show a wave, and the question about a drift shows that.
      case 'wave-started':
      case 'drift':
        return
      // The final error shows the reason, and what to do next.
      case 'stopped':
        return close(true)
      case 'checkpoint':
      case 'locks-awaited':
      case 'nodes-down':
      case 'run-finished':
      case 'rollback-finished':
        close()
    }
    return print([text])
  }
  return {
    handle,
    async paused(question) {
      area.hide()
      held ??= []
      try {
        return await question()
      } finally {
        area.print(held ?? [])
        held = null
        if (display !== null) area.show()
      }
    },
    close: () => close(true),
  }
}
