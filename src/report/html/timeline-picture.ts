import * as Plot from '@observablehq/plot'
import { duration } from '../../base/duration.ts'
import { visible } from '../../base/visible.ts'
import type { Plan } from '../../engine/model.ts'
import { titleOf } from '../journal-text.ts'
import type { Interruption } from '../outages.ts'
import type { RunHistory, TaskEnd } from '../run-history.ts'
import { isNarrow, type Picture } from './figure.ts'
import { apart, pixelsOf, rowsOverTime } from './time-axis.ts'

/** What was interrupted, and when. */
type Away = Interruption & { what: string }

/** One pass through a phase, or a rollback. */
export interface Band {
  number: number
  title: string
  startMs: number
  endMs: number
}

export interface Timeline {
  plan: Plan
  history: RunHistory
  /** Rows: the cluster and the nodes. */
  targets: readonly string[]
  bands: readonly Band[]
  away: readonly Away[]
}

export const ends: Readonly<Record<TaskEnd, { name: string; colour: string }>> = {
  done: { name: 'done', colour: 'var(--done)' },
  'in-doubt': { name: 'unknown result', colour: 'var(--doubt)' },
  failed: { name: 'failed', colour: 'var(--bad)' },
  undone: { name: 'rolled back', colour: 'var(--undone)' },
  'undo-failed': { name: 'rollback failed', colour: 'var(--bad)' },
  running: { name: 'running', colour: 'var(--running)' },
}

const awayText = ({ what, startMs, endMs, wayBack }: Away) =>
  visible(
    `${what}: ${endMs === null ? 'not ended' : duration(endMs - startMs)}${wayBack ? ', during the rollback' : ''}`,
  )

const rowHeight = 30
/** Shorter bars would be invisible. */
const leastPixels = 2

/** Rows of bars over the time of the run: phases, checks, the changes of each target, and outages. */
export function timelinePicture({ plan, history, targets, bands, away }: Timeline, width: number): Picture {
  const rows = ['phases', 'checks', ...targets, ...(away.length > 0 ? ['outage'] : [])]
  const marginLeft = isNarrow(width) ? 76 : 96
  const marginRight = isNarrow(width) ? 14 : 30
  const size = { width, height: rows.length * rowHeight + 66, marginLeft, marginRight }
  const { frame, pauses, place, axis, msPerPixel } = rowsOverTime(history, rows, size)
  const bar = (fromMs: number, untilMs: number) => {
    const { x1, x2 } = place(fromMs, untilMs)
    return { x1, x2: Math.max(x2, x1 + leastPixels * msPerPixel) }
  }
  const stepOf = new Map(plan.steps.map((step) => [step.stepId, step]))

  const phases = bands.map((band) => {
    const { x1, x2 } = place(band.startMs, band.endMs)
    const full = `${band.number} ${band.title}`
    const fits = (text: string) => (x2 - x1) / msPerPixel > pixelsOf(text) + 2
    const text = fits(full) ? full : fits(String(band.number)) ? String(band.number) : ''
    const title = visible(`${full}: ${duration(band.endMs - band.startMs)}`)
    return { row: 'phases', x1, x2, middle: (x1 + x2) / 2, text: visible(text), title }
  })
  const checks = history.steps
    .filter(({ stepId }) => stepOf.get(stepId)?.kind !== 'change')
    .map(({ stepId, startMs, endMs }) => ({
      row: 'checks',
      ...bar(startMs, endMs),
      title: visible(`${titleOf(plan, stepId)}: ${duration(endMs - startMs)}`),
    }))
  const tasks = history.tasks.map(({ stepId, target, end, startMs, endMs, error }) => ({
    row: target,
    ...bar(startMs, endMs),
    colour: ends[end].colour,
    title: visible(
      `${target}: ${titleOf(plan, stepId)}: ${ends[end].name}, ${duration(endMs - startMs)}${error === null ? '' : `: ${error}`}`,
    ),
  }))
  const interrupted = away.map((one) => ({
    row: 'outage',
    ...bar(one.startMs, one.endMs ?? history.untilMs),
    text: one.endMs === null ? 'not ended' : duration(one.endMs - one.startMs),
    title: awayText(one),
  }))
  // The length of an outage stands behind its bar, or before it where the picture ends.
  const hasRoomBehind = ({ x2, text }: { x2: number; text: string }) =>
    (axis.length - x2) / msPerPixel + marginRight > pixelsOf(text) + 6
  const labelled = apart(
    interrupted.toSorted((a, b) => a.x1 - b.x1),
    (one) => (hasRoomBehind(one) ? one.x2 / msPerPixel + 6 : one.x1 / msPerPixel - 6 - pixelsOf(one.text)),
  )
  const lengths = { y: 'row', text: 'text', fill: 'var(--ink)' }

  const barOf = { x1: 'x1', x2: 'x2', y: 'row', title: 'title' }
  return {
    ...frame,
    marks: [
      pauses,
      Plot.barX(phases, { ...barOf, fill: 'var(--band)', inset: 0.5 }),
      Plot.text(phases, { x: 'middle', y: 'row', text: 'text', fill: 'var(--ink)' }),
      Plot.barX(checks, { ...barOf, fill: 'var(--check)' }),
      Plot.barX(tasks, { ...barOf, fill: 'colour', stroke: 'var(--paper)', strokeWidth: 0.5 }),
      Plot.barX(interrupted, { ...barOf, fill: 'var(--away)' }),
      Plot.text(labelled.filter(hasRoomBehind), { ...lengths, x: 'x2', textAnchor: 'start', dx: 6 }),
      Plot.text(
        labelled.filter((one) => !hasRoomBehind(one)),
        { ...lengths, x: 'x1', textAnchor: 'end', dx: -6 },
      ),
    ],
  }
}
