import { table } from '../../src/report/table.ts'

/** One way to do some work. */
interface Way {
  name: string
  /** Gives how long it took, in ms, if only a part of it counts. */
  run: () => Promise<unknown>
  /** Before each time. Not measured. */
  prepare?: () => Promise<unknown>
}

/** What a person would use instead. */
interface Beside extends Way {
  /** `migrate` may take so many times as long. Absent: it is only shown. */
  most?: number
}

export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b)
  return sorted[Math.floor((sorted.length - 1) / 2)] ?? 0
}

const seconds = (ms: number): string => `${(ms / 1000).toFixed(ms < 10_000 ? 2 : 1)} s`

/**
 * Does the work in all ways, one after the other, so many times: what else runs on the machine then slows all of them. Prints the
 * medians, and how many times as long the first way takes. The process exits with 1 if that is more than it may be.
 */
export async function sideBySide(
  work: string,
  ours: Way,
  others: readonly Beside[],
  { times = 5 }: { times?: number } = {},
): Promise<void> {
  const ways = [ours, ...others].map((way) => ({ ...way, tookMs: [] as number[] }))
  for (let time = 0; time < times; time++) {
    for (const way of ways) {
      await way.prepare?.()
      const startedMs = performance.now()
      const ownMs = await way.run()
      way.tookMs.push(typeof ownMs === 'number' ? ownMs : performance.now() - startedMs)
    }
  }
  const [own = 0, ...rest] = ways.map(({ tookMs }) => median(tookMs))
  const rows = others.map(({ name, most }, at) => {
    const ratio = own / (rest[at] ?? 0)
    if (most !== undefined && ratio > most) process.exitCode = 1
    const goal = most === undefined ? '' : `at most ${most}`
    return [name, seconds(rest[at] ?? 0), `${ratio.toFixed(2)} times as long`, goal]
  })
  const all = [['', `median of ${times}`, `${ours.name} takes`, 'goal'], [ours.name, seconds(own), '', ''], ...rows]
  process.stdout.write(`${work}\n${table(all, 120).join('\n')}\n`)
}
