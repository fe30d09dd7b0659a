/** A length of time for people: `850 ms`, `7.2 s`, `48 s`, `2 min 5 s`, `1 h 2 min`. */
export function duration(ms: number): string {
  if (Math.round(ms) < 1000) return `${Math.round(ms)} ms`
  const tenths = Math.round(ms / 100) / 10
  if (tenths < 10) return `${tenths} s`
  const seconds = Math.round(ms / 1000)
  if (seconds < 60) return `${seconds} s`
  const minutes = Math.floor(seconds / 60)
  if (minutes < 60) return seconds % 60 === 0 ? `${minutes} min` : `${minutes} min ${seconds % 60} s`
  return minutes % 60 === 0 ? `${minutes / 60} h` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`
}

/** What is left of a time limit. Something that begins before the limit is waited for, however long it takes. */
export const timeLeft = (ms: number): string => (ms < 1000 ? 'last try' : `at most ${duration(ms)} more`)

const unitsMs: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 }

/** `500ms`, `90s`, `10m`, `1.5h` or `7d` in milliseconds. null for anything else. */
export function parseDuration(text: string): number | null {
  const [, number, unit = ''] = /^(\d{1,9}(?:\.\d{1,3})?)(ms|s|m|h|d)$/.exec(text) ?? []
  const unitMs = unitsMs[unit]
  return number === undefined || unitMs === undefined ? null : Math.round(Number(number) * unitMs)
}
