/** What the shop's users saw during one part of the gate, against what `migrate` announced. Pure. */
import type { Judged } from '../report.ts'

export interface Line {
  atMs: number
  text: string
}

export const clientNames = ['fresh', 'pooled', 'writer', 'stranger'] as const

export interface Seen {
  fromMs: number
  untilMs: number
  /** The longest time without an answer from the ingress. */
  httpMs: number
  /** What each client logged in that time. */
  logs: Record<(typeof clientNames)[number], Line[]>
}

export interface Announced {
  words: string
  /** At the address of a LoadBalancer Service. */
  addressGapMs: number
}

/** A client tries once or twice a second, TCP repeats a lost packet after a second, and the cores are busy. */
export const longestGapMs = 5_000

const successes = (lines: readonly Line[]): Line[] => lines.filter(({ text }) => /^ok\b/.test(text))

/** A client that has stopped logging is silent until the end. */
function silenceMs({ fromMs, untilMs }: Seen, lines: readonly Line[]): number {
  const times = [fromMs, ...successes(lines).map(({ atMs }) => atMs), untilMs]
  return Math.max(...times.map((atMs, at) => atMs - (times[at - 1] ?? atMs)))
}

export function judged(seen: Seen, { words, addressGapMs }: Announced): Judged {
  const { fresh, pooled, writer, stranger } = seen.logs
  const shop = {
    httpMs: seen.httpMs,
    sqlMs: silenceMs(seen, fresh),
    pooledMs: silenceMs(seen, pooled),
    volumeMs: silenceMs(seen, writer),
    // Each line has the number of the database's process.
    pooledEnded: Math.max(0, new Set(successes(pooled).map(({ text }) => text)).size - 1),
  }
  const through = stranger.filter(({ text }) => text === 'through').length
  const mayEnd = words.replaceAll(/\s+/g, ' ').includes('open connections between pods')
  const gaps = [
    ['HTTP through the ingress', shop.httpMs, Math.max(addressGapMs, longestGapMs)],
    ['SQL on new connections', shop.sqlMs, longestGapMs],
    ['SQL on an open connection', shop.pooledMs, longestGapMs],
    ['writing to the volume', shop.volumeMs, longestGapMs],
  ] as const
  return {
    problems: [
      ...gaps.flatMap(([what, ms, limitMs]) => (ms > limitMs ? `a gap of ${ms} ms: ${what}` : [])),
      ...(shop.pooledEnded > 0 && !mayEnd ? ['an open connection to the database ended unannounced'] : []),
      ...(through > 0 ? [`${through} forbidden connections got through to the database`] : []),
      ...(successes(stranger).length === 0 ? ['no forbidden connection was tried'] : []),
    ],
    figures: { shop, forbiddenAttempts: successes(stranger).length + through, forbiddenThrough: through },
  }
}
