import { beta, gamma, studentt } from 'jstat'
import { z } from 'zod'
import { type Block, sum, totalOf } from './blocks.ts'

export const countSchema = z.int().nonnegative()
export const probabilitySchema = z.number().min(0).max(1)
const intervalSchema = z.tuple([z.number(), z.number()]).readonly()

/** A share of tries, 0 to 1, with its 95 % confidence interval. */
export const proportionSchema = z.object({
  hits: countSchema,
  tries: countSchema,
  share: z.number(),
  interval: intervalSchema,
  /** How many independent tries would say as much. Fewer than `tries` if hits come in bursts. */
  effectiveTries: z.number(),
})
export type Proportion = z.infer<typeof proportionSchema>

/** For independent tries: the exact interval of Clopper and Pearson (Biometrika 26, 1934). */
export function proportion(hits: number, tries: number): Proportion {
  return proportionOf(hits, tries, tries)
}

/**
 * For tries whose hits come in bursts: the exact interval for the effective number of tries, which follows from how much the
 * blocks differ (Korn and Graubard, Survey Methodology 24, 1998).
 * @param triesAsOne how many tries count as one if all hit or none did, because the blocks then do not differ. It comes from
 *   another series. Absent: a whole block.
 */
export function proportionOfBlocks(blocks: readonly Block[], triesAsOne?: number): Proportion {
  const { hits, tries } = totalOf(blocks)
  const count = blocks.length
  if (count === tries) return proportion(hits, tries)
  if (count < 2) return proportionOf(hits, tries, 1)
  const share = hits / tries
  if (isConstant({ hits, tries }))
    return proportionOf(hits, tries, triesAsOne === undefined ? count : tries / triesAsOne)
  const variance =
    ((count / (count - 1)) * sum(blocks.map((block) => (block.hits - share * block.tries) ** 2))) / tries ** 2
  const byVariance = variance === 0 ? tries : (share * (1 - share)) / variance
  // The variance is itself estimated, from few blocks: Student's t instead of the normal distribution.
  const adjustment = (t(tries - 1) / t(count - 1)) ** 2
  return proportionOf(hits, tries, Math.min(tries, byVariance * adjustment))
}

/** The shares of two periods. If one is 0 or 1, the length of its bursts is taken from the other. */
export function bothProportions(one: readonly Block[], other: readonly Block[]): [Proportion, Proportion] {
  const [a, b] = [proportionOfBlocks(one), proportionOfBlocks(other)]
  const asOne = ({ tries, effectiveTries }: Proportion) => Math.max(1, tries / effectiveTries)
  if (isConstant(a) === isConstant(b)) return [a, b]
  return isConstant(a) ? [proportionOfBlocks(one, asOne(b)), b] : [a, proportionOfBlocks(other, asOne(a))]
}

const isConstant = ({ hits, tries }: Block) => hits === 0 || hits === tries

const t = (degreesOfFreedom: number) => studentt.inv(0.975, degreesOfFreedom)

function proportionOf(hits: number, tries: number, effectiveTries: number): Proportion {
  if (tries === 0) return { hits, tries, share: 0, interval: [0, 1], effectiveTries }
  const share = hits / tries
  const [x, n] = [share * effectiveTries, effectiveTries]
  const low = x <= 0 ? 0 : beta.inv(0.025, x, n - x + 1)
  const high = x >= n ? 1 : beta.inv(0.975, x + 1, n - x)
  return { hits, tries, share, interval: [low, high], effectiveTries }
}

const hourMs = 3_600_000

/** Events per hour, with their 95 % confidence interval. */
export const rateSchema = z.object({
  count: z.number(),
  durationMs: z.number(),
  perHour: z.number(),
  interval: intervalSchema,
  /** Variance of the counts divided by their mean. 1: independent events. More: they come in bursts. */
  dispersion: z.number(),
})
export type Rate = z.infer<typeof rateSchema>

/**
 * The rate of events that were counted in consecutive parts of equal length: Garwood's exact interval (Biometrika 28, 1936).
 * It is wider if events come in bursts (quasi-Poisson) or if there are few parts. One part alone cannot show bursts.
 * @param leastDispersion known from another period, because a period without events shows none
 */
export function rateOfParts(counts: readonly number[], partMs: number, leastDispersion = 1): Rate {
  const count = sum(counts)
  const mean = count / counts.length
  const degrees = counts.length - 1
  const seen = degrees < 1 || count === 0 ? 1 : sum(counts.map((one) => (one - mean) ** 2)) / degrees / mean
  const widening = degrees < 1 || seen <= 1 ? 1 : (t(degrees) / 1.959_964) ** 2
  const dispersion = Math.max(1, leastDispersion, seen)
  const eventsAsOne = dispersion * widening
  const low = count === 0 ? 0 : gamma.inv(0.025, count / eventsAsOne, 1) * eventsAsOne
  const high = gamma.inv(0.975, count / eventsAsOne + 1, 1) * eventsAsOne
  const durationMs = counts.length * partMs
  const hours = durationMs / hourMs
  return { count, durationMs, perHour: count / hours, interval: [low / hours, high / hours], dispersion }
}
