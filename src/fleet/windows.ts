/** Maintenance windows: `Mon-Fri 22:00-05:00`, by the clock on the wall of a time zone. */

import { cached } from '../base/cached.ts'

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

/** Intl knows more names than Temporal, such as PST. '': there is no such time zone. */
export const zoneOf = cached((timeZone) => {
  try {
    return new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone
  } catch {
    return ''
  }
})

/** 0 while a window is open. */
export function untilOpenMs(hours: Hours | null, nowMs: number): number {
  if (hours === null) return 0
  const zone = zoneOf(hours.timeZone)
  if (zone === '') return Number.POSITIVE_INFINITY
  const now = Temporal.Instant.fromEpochMilliseconds(Math.floor(nowMs)).toZonedDateTimeISO(zone)
  const minute = (now.dayOfWeek - 1) * dayMinutes + now.hour * 60 + now.minute
  const waits = hours.windows
    .flatMap((window) => openings(window) ?? [])
    .map(({ start, length }) => {
      const since = (minute - start + weekMinutes) % weekMinutes
      return since < length ? 0 : (weekMinutes - since) * 60_000 - (nowMs % 60_000)
    })
  const waitMs = Math.min(...waits)
  // When daylight saving time begins or ends, the clock jumps into a window, over it, or back.
  const jumpMs = now.getTimeZoneTransition('next')?.epochMilliseconds
  return jumpMs === undefined || nowMs + waitMs < jumpMs ? waitMs : jumpMs - nowMs + untilOpenMs(hours, jumpMs)
}

export const hoursText = ({ windows, timeZone }: Hours): string => `${windows.join(', ')} ${timeZone}`
