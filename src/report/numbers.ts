/** Measured figures in words, the same on the screen and in the report. */
import type { Proportion, Rate } from '../evidence/statistics/intervals.ts'

/** Two digits that matter. Never `0` for what is not zero. */
export function digits(value: number): string {
  if (value > 0 && value < 0.001) return '< 0.001'
  return value >= 100 ? Math.round(value).toLocaleString('en') : String(Number(value.toPrecision(2)))
}

/** `2.4 % (1.1 to 4.6)`: a figure with its 95 % confidence interval. */
export const withInterval = (value: number, [low, high]: readonly [number, number], unit = '', scale = 1): string =>
  `${digits(value * scale)}${unit} (${digits(low * scale)} to ${digits(high * scale)})`

export const percentages = ({ share, interval }: Proportion): string => withInterval(share, interval, ' %', 100)
export const perHour = (rate: Rate): string => withInterval(rate.perHour, rate.interval)

export const probability = (p: number): string => (p < 0.001 ? 'p < 0.001' : `p = ${p.toFixed(p < 0.1 ? 3 : 2)}`)
