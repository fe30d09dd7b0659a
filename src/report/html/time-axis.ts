import * as Plot from '@observablehq/plot'
import { duration } from '../../base/duration.ts'
import { visible } from '../../base/visible.ts'
import type { Pause, RunHistory } from '../run-history.ts'
import { isNarrow, shortened } from './figure.ts'

type Size = 'width' | 'height' | 'marginLeft' | 'marginRight'

interface Span {
  fromMs: number
  untilMs: number
}

/** The length of a shortened pause, as a share of the time without pauses. */
const pauseShare = 0.04
/** Pauses shorter than this share are not shortened. */
const longPauseShare = 0.15
const stepsS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10_800, 21_600, 43_200]

/** The shortest round time that divides a length into at most so many parts, or else a day. */
export const roundStep = (lengthMs: number, most: number): number =>
  1000 * (stepsS.find((seconds) => lengthMs / 1000 / seconds <= most) ?? 86_400)

/**
 * Positions of times in a picture of a run. Long pauses are shortened, to leave room for the rest.
 * @param pauses in order, not overlapping, within the whole
 * @param tickCount highest number of ticks
 */
export function timeAxis(whole: Span, pauses: readonly Span[], tickCount: number) {
  const lengthOf = ({ fromMs, untilMs }: Span) => untilMs - fromMs
  const active = Math.max(1000, lengthOf(whole) - pauses.reduce((sum, pause) => sum + lengthOf(pause), 0))
  const cut = pauses.filter((pause) => lengthOf(pause) > active * longPauseShare)
  const left = active * pauseShare

  /** From 0 to `length`. Times outside are moved to the ends. */
  const at = (ms: number): number => {
    const time = Math.min(Math.max(ms, whole.fromMs), whole.untilMs)
    const saved = cut.reduce((sum, pause) => {
      if (time <= pause.fromMs) return sum
      const within = Math.min(time, pause.untilMs) - pause.fromMs
      return sum + within - (within / lengthOf(pause)) * left
    }, 0)
    return time - whole.fromMs - saved
  }

  const length = Math.max(1000, at(whole.untilMs))
  const step = roundStep(length, tickCount)
  // A run without long pauses lasts a day at most, so this list stays short.
  const candidates = spansBetween(whole, cut).flatMap(({ fromMs, untilMs }) =>
    Plot.numberInterval(step).range(fromMs, untilMs + 1),
  )
  const ticks: { at: number; label: string }[] = []
  for (const ms of candidates) {
    const place = at(ms)
    const last = ticks.at(-1)
    if (last === undefined || place - last.at >= length / (2 * tickCount))
      ticks.push({ at: place, label: clock(ms, step) })
  }
  return { at, length, ticks }
}

function spansBetween(whole: Span, cut: readonly Span[]): Span[] {
  const starts = [whole.fromMs, ...cut.map(({ untilMs }) => untilMs)]
  return starts.map((fromMs, index) => ({ fromMs, untilMs: cut[index]?.fromMs ?? whole.untilMs }))
}

const clock = (ms: number, stepMs: number) => new Date(ms).toISOString().slice(11, stepMs < 60_000 ? 19 : 16)

/** About how wide a text of a picture is. */
export const pixelsOf = (text: string): number => text.length * 6.2

/** Of labels in one row and in the order of time, those that lie on no earlier one. Each mark has its text as a title too. */
export function apart<Label extends { text: string }>(
  labels: readonly Label[],
  leftPixelOf: (label: Label) => number,
): Label[] {
  let freeFrom = Number.NEGATIVE_INFINITY
  return labels.filter((label) => {
    if (leftPixelOf(label) < freeFrom) return false
    freeFrom = leftPixelOf(label) + pixelsOf(label.text) + 6
    return true
  })
}

/**
 * A picture with the time of a run from left to right, and with a row for each name.
 * @returns `frame`: its sizes and scales. `pauses`: their marks. `place`: where a span of time lies in it
 */
export function rowsOverTime(history: RunHistory, rows: readonly string[], size: Record<Size, number>) {
  const { width, marginLeft, marginRight } = size
  const axis = timeAxis(history, history.pauses, isNarrow(width) ? 4 : 8)
  const msPerPixel = axis.length / (width - marginLeft - marginRight)
  const x = {
    domain: [0, axis.length],
    ticks: axis.ticks.map(({ at }) => at),
    tickFormat: (at: number) => axis.ticks.find((tick) => tick.at === at)?.label ?? '',
    label: 'UTC',
    labelAnchor: 'right',
    labelArrow: 'none',
    labelOffset: 26,
  } as const
  const tickFormat = (row: string) => shortened(row, marginLeft - 8)
  const y: Plot.ScaleOptions = { type: 'band', domain: rows, label: null, tickSize: 0, tickFormat, paddingInner: 0.3 }
  const place = (fromMs: number, untilMs: number) => ({ x1: axis.at(fromMs), x2: axis.at(untilMs) })
  const bands = history.pauses.map((pause) => ({
    ...place(pause.fromMs, pause.untilMs),
    title: pauseText(pause),
    text: pause.reason === null ? 'killed' : 'stopped',
  }))
  const inside = bands.map(({ x1, text }) => ({ text, x: Math.min(x1, axis.length - pixelsOf(text) * msPerPixel) }))
  const labels = apart(inside, ({ x }) => x / msPerPixel)
  const pauses = [
    Plot.rect(bands, { x1: 'x1', x2: 'x2', fill: 'var(--pause)', title: 'title' }),
    Plot.ruleX(bands, { x: 'x2', stroke: 'var(--ink)', strokeDasharray: '3 3' }),
    Plot.text(labels, { x: 'x', text: 'text', frameAnchor: 'top', textAnchor: 'start', dy: -14, fill: 'var(--ink)' }),
  ]
  return { frame: { ...size, marginTop: 26, marginBottom: 40, x, y }, pauses, place, axis, msPerPixel }
}

function pauseText({ fromMs, untilMs, reason }: Pause): string {
  const why = reason ?? 'migrate was killed, or its machine failed'
  return visible(`${why}. Resumed after ${duration(untilMs - fromMs)}`)
}
