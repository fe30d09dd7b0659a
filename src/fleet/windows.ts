/** Maintenance windows: `Mon-Fri 22:00-05:00`, by the clock on the wall of a time zone. */

const days = ['Mon', 'Tue', 'Wed', 'Thu', 'Fri', 'Sat', 'Sun']
const dayMinutes = 24 * 60
const weekMinutes = 7 * dayMinutes
const day = `(${days.join('|')})`
const pattern = new RegExp(
  `^(?:${day}(?:-${day})? )?([01]\\d|2[0-3]):([0-5]\\d)-([01]\\d|2[0-3]|24(?=:00)):([0-5]\\d)$`,
)

/** When a cluster may be changed. */
export interface Hours {
  timeZone: string
  windows: string[]
}

/** Each time that a window opens, in minutes since Monday began. null: this is no window. */
export function openings(window: string): { start: number; length: number }[] | null {
  const [found, firstDay, lastDay = firstDay, ...clock] = pattern.exec(window) ?? []
  const [fromHour = 0, fromMinute = 0, toHour = 0, toMinute = 0] = clock.map(Number)
  const [from, to] = [fromHour * 60 + fromMinute, toHour * 60 + toMinute]
  if (found === undefined || from === to) return null
  const first = days.indexOf(firstDay ?? 'Mon')
  const count = ((days.indexOf(lastDay ?? 'Sun') - first + 7) % 7) + 1
  const length = to > from ? to - from : to + dayMinutes - from
  return Array.from({ length: count }, (_, at) => ({ start: ((first + at) % 7) * dayMinutes + from, length }))
}

const clocks = new Map<string, Intl.DateTimeFormat>()

/** null: there is no such time zone. */
export function clockOf(timeZone: string): Intl.DateTimeFormat | null {
  const shown = { weekday: 'short', hour: 'numeric', minute: 'numeric', hourCycle: 'h23' } as const
  try {
    const clock = clocks.get(timeZone) ?? new Intl.DateTimeFormat('en-US', { timeZone, ...shown })
    clocks.set(timeZone, clock)
    return clock
  } catch {
    return null
  }
}

/** 0 while a window is open. Across a change of daylight saving time it is an hour off, so ask again before then. */
export function untilOpenMs(hours: Hours | null, nowMs: number): number {
  if (hours === null) return 0
  const parts = clockOf(hours.timeZone)?.formatToParts(nowMs)
  if (parts === undefined) return Number.POSITIVE_INFINITY
  const part = (name: string): string => parts.find(({ type }) => type === name)?.value ?? ''
  const now = days.indexOf(part('weekday')) * dayMinutes + Number(part('hour')) * 60 + Number(part('minute'))
  const waits = hours.windows
    .flatMap((window) => openings(window) ?? [])
    .map(({ start, length }) => {
      const since = (now - start + weekMinutes) % weekMinutes
      return since < length ? 0 : (weekMinutes - since) * 60_000 - (nowMs % 60_000)
    })
  return Math.min(...waits)
}

export const hoursText = ({ windows, timeZone }: Hours): string => `${windows.join(', ')} ${timeZone}`
