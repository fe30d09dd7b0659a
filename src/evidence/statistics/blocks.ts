import { joined } from './spans.ts'

/** Consecutive tries taken together: `hits` of `tries`. */
export interface Block {
  hits: number
  tries: number
}

export const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0)

/** Each run of hits, by the index of its first try and of the one after its last. */
export const runsOf = (hits: readonly boolean[]) =>
  joined(hits.flatMap((hit, at) => (hit ? [[at, at + 1] as const] : [])))

const runsOfHits = (hits: readonly boolean[]): number[] => runsOf(hits).map(([first, next]) => next - first)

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

/** Joins about this many parts to one block. Every part is in a block. */
export function merged(parts: readonly Block[], length: number): Block[] {
  if (parts.length === 0) return []
  const count = Math.max(1, Math.floor(parts.length / length))
  const startOf = (index: number) => Math.round((index * parts.length) / count)
  return Array.from({ length: count }, (_, index) => totalOf(parts.slice(startOf(index), startOf(index + 1))))
}

export const totalOf = (blocks: readonly Block[]): Block => ({
  hits: sum(blocks.map(({ hits }) => hits)),
  tries: sum(blocks.map(({ tries }) => tries)),
})

const oneTry = (hit: boolean): Block => ({ hits: Number(hit), tries: 1 })

export const blocksOf = (hits: readonly boolean[], length: number): Block[] => merged(hits.map(oneTry), length)
