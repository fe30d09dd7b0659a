/** Consecutive tries taken together: `hits` of `tries`. */
export interface Block {
  hits: number
  tries: number
}

export const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0)

/** The length of each run of hits. */
function runsOfHits(hits: readonly boolean[]): number[] {
  const lengths: number[] = []
  for (const [at, hit] of hits.entries()) {
    if (!hit) continue
    if (at > 0 && hits[at - 1]) lengths[lengths.length - 1] = (lengths.at(-1) ?? 0) + 1
    else lengths.push(1)
  }
  return lengths
}

export const longestRun = (hits: readonly boolean[]): number => Math.max(0, ...runsOfHits(hits))

/** A block is this many times as long as the mean run. Neighbouring blocks then hardly depend on each other. */
const runsInABlock = 6

/**
 * How many tries to take together if hits come in bursts, so that blocks hardly depend on each other. 1: there were no two
 * hits in a row. A series that only hits says nothing about bursts.
 */
export function blockLength(series: readonly (readonly boolean[])[]): number {
  const runs = series.flatMap((hits) => runsOfHits(hits).filter((length) => length < hits.length))
  if (runs.every((length) => length === 1)) return 1
  return Math.ceil((runsInABlock * sum(runs.map((length) => length ** 2))) / sum(runs))
}

/** Cuts a series into at least one block, of about this many tries each. Every try is in a block. */
export function blocksOf(hits: readonly boolean[], length: number): Block[] {
  if (hits.length === 0) return []
  const count = Math.max(1, Math.floor(hits.length / length))
  return Array.from({ length: count }, (_, index) =>
    block(hits, Math.round((index * hits.length) / count), Math.round(((index + 1) * hits.length) / count)),
  )
}

/** Cuts a series into blocks of exactly this many tries. The rest at the end is left out. */
export function equalBlocks(hits: readonly boolean[], length: number): Block[] {
  const count = Math.floor(hits.length / length)
  return Array.from({ length: count }, (_, index) => block(hits, index * length, (index + 1) * length))
}

const block = (hits: readonly boolean[], from: number, until: number): Block => ({
  hits: hits.slice(from, until).filter(Boolean).length,
  tries: until - from,
})
