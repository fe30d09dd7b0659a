import { combinationln } from 'jstat'
import { blockLength, blocksOf, longestRun, sum } from './blocks.ts'
import { bothProportions } from './intervals.ts'

/** More blocks take too long to compute. Longer blocks cost little precision. */
const mostBlocks = 200

/** A series that only hits is a lasting state if no burst of the other series lasted a third as long. */
const stateOverRun = 3

/**
 * Whether the share of hits changed between two series of tries. Tries half a second apart are not independent: what breaks
 * one breaks the next. So if there are two hits in a row, blocks are compared that are longer than the bursts.
 * @returns `p`: of a difference this large if nothing had changed, two-sided
 */
export function compareShares(before: readonly boolean[], after: readonly boolean[]) {
  const all = before.length + after.length
  const independent = stateLength(before, after) ?? stateLength(after, before) ?? blockLength([before, after])
  const length = independent === 1 ? 1 : Math.max(independent, Math.ceil(all / mostBlocks))
  const [was, is] = bothProportions(blocksOf(before, length), blocksOf(after, length))
  const shares = { before: was, after: is }
  if (length === 1) return { ...shares, p: fisher(was.hits, was.tries, is.hits, is.tries) }

  // Counting whichever is rarer, hits or misses, gives the same result and is quicker.
  const rareHits = 2 * (was.hits + is.hits) <= all
  const counts = (series: readonly boolean[]) => series.map((hit) => Number(hit === rareHits))
  return { ...shares, p: compareCounts(counts(before), counts(after), length).p }
}

/** The longest burst of the other series, if this one is a lasting state. null: it is not. */
function stateLength(series: readonly boolean[], other: readonly boolean[]): number | null {
  if (series.length === 0 || !series.every(Boolean)) return null
  const longest = longestRun(other)
  return longest * stateOverRun <= series.length ? Math.max(1, longest) : null
}

/**
 * Whether the number of events in equal parts of time changed between two periods. It compares blocks that are longer than
 * the bursts.
 * @param burstLength in parts. By default, a part with more events than the mean belongs to a burst
 * @returns `length`: how many parts were taken together. `p`: as of `compareShares`
 */
export function compareCounts(
  before: readonly number[],
  after: readonly number[],
  burstLength = blockLength([before, after].map(aboveMean)),
) {
  const shorter = Math.min(before.length, after.length)
  if (shorter === 0) return { length: 1, p: 1 }
  const least = Math.max(burstLength, Math.ceil((before.length + after.length) / mostBlocks))
  // The shorter series limits what can be shown, so as few of its parts as possible are left out.
  const length = Math.floor(shorter / Math.max(1, Math.floor(shorter / least)))
  return { length, p: blockPermutation(sumsOf(before, length), sumsOf(after, length)) }
}

function aboveMean(counts: readonly number[]): boolean[] {
  const mean = sum(counts) / counts.length
  return counts.map((count) => count > mean)
}

/** Sums of this many parts each. The rest at the end is left out. */
export function sumsOf(counts: readonly number[], length: number): number[] {
  return Array.from({ length: Math.floor(counts.length / length) }, (_, index) =>
    sum(counts.slice(index * length, (index + 1) * length)),
  )
}

/** Probabilities this close are equal but for rounding. R's fisher.test uses the same tolerance. */
const tolerance = 1e-7

/**
 * Fisher's exact test, two-sided, for independent tries: the probability of `a of n` and `b of m`, or of something less
 * probable, if both had the same share.
 */
export function fisher(a: number, n: number, b: number, m: number): number {
  const hits = a + b
  const all = combinationln(n + m, hits)
  const probability = (x: number) => Math.exp(combinationln(n, x) + combinationln(m, hits - x) - all)
  const seen = probability(a) * (1 + tolerance)
  let p = 0
  for (let x = Math.max(0, hits - m); x <= Math.min(n, hits); x++) {
    const one = probability(x)
    if (one <= seen) p += one
  }
  return Math.min(1, p)
}

/** Larger counts are scaled down, so that their sum is about this. */
const largestSum = 1500

/**
 * Exact two-sided permutation test of two series of counts: how likely is a difference this large if all counts were dealt out
 * to both series by chance? Counts may depend on each other within a block, but hardly between blocks.
 */
export function blockPermutation(before: readonly number[], after: readonly number[]): number {
  const size = after.length
  if (before.length === 0 || size === 0) return 1
  const scale = Math.max(1, (sum(before) + sum(after)) / largestSum)
  const counts = [...after, ...before].map((count) => Math.round(count / scale))
  const seen = sum(counts.slice(0, size))
  const distribution = sumOfChosen(counts, size)
  const atMost = total(distribution.subarray(0, seen + 1))
  const atLeast = total(distribution.subarray(seen))
  return Math.min(1, 2 * Math.min(atMost, atLeast))
}

const total = (probabilities: Float64Array) => probabilities.reduce((all, one) => all + one, 0)

/** The probability of each sum if `size` of the counts are drawn without replacement. */
function sumOfChosen(counts: readonly number[], size: number): Float64Array {
  const width = sum(counts) + 1
  // Row k has the probability of each sum of k counts drawn so far. Each count updates all rows, the last one first, because a
  // row needs the old values of the row before it.
  const rows = Array.from({ length: size + 1 }, () => new Float64Array(width))
  rows[0]?.fill(1, 0, 1)
  let reached = 0
  for (const [index, count] of counts.entries()) {
    const left = counts.length - index
    reached += count
    for (let chosen = Math.min(index + 1, size); chosen >= 0; chosen--) {
      const [row, fewer] = [rows[chosen], rows[chosen - 1]]
      if (!row) continue
      const [stay, take] = [1 - (size - chosen) / left, (size - chosen + 1) / left]
      for (let at = reached; at >= 0; at--) {
        const taken = fewer && at >= count ? (fewer[at - count] ?? 0) * take : 0
        row[at] = (row[at] ?? 0) * stay + taken
      }
    }
  }
  return rows[size] ?? new Float64Array(width)
}

/**
 * Holm's correction of many p-values (Scand. J. Statist. 6, 1979), in the order given. If every corrected value below 0.05 is
 * called a difference, at most 5 % of such families contain a false one, however the values depend on each other.
 */
export function holm(pValues: readonly number[]): number[] {
  const order = pValues.map((p, index) => ({ p, index })).sort((a, b) => a.p - b.p)
  const corrected = new Array<number>(pValues.length)
  let largest = 0
  for (const [rank, { p, index }] of order.entries()) {
    largest = Math.max(largest, Math.min(1, p * (order.length - rank)))
    corrected[index] = largest
  }
  return corrected
}
