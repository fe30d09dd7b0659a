import { expect, test } from 'vitest'
import { openings, untilOpenMs } from '../../src/fleet/windows.ts'

// 2026-03-23 is a Monday. On the Sunday after it, Berlin's clocks go from 02:00 to 03:00.
// On 2026-10-25 they go back from 03:00 to 02:00.
test.each([
  ['Mon-Fri 22:00-05:00', 'Europe/Berlin', '2026-03-23T20:59:00Z', 1],
  ['Mon-Fri 22:00-05:00', 'Europe/Berlin', '2026-03-23T21:00:00Z', 0],
  ['Mon-Fri 22:00-05:00', 'Europe/Berlin', '2026-03-23T02:00:00Z', 19 * 60],
  ['Mon-Fri 22:00-05:00', 'Europe/Berlin', '2026-03-28T03:59:00Z', 0],
  ['Mon-Fri 22:00-05:00', 'Europe/Berlin', '2026-03-30T20:00:00Z', 0],
  ['Sat-Mon 00:00-24:00', 'UTC', '2026-03-23T23:59:00Z', 0],
  ['Sat-Mon 00:00-24:00', 'UTC', '2026-03-24T00:00:00Z', 4 * 24 * 60],
  ['Sun 23:00-01:00', 'UTC', '2026-03-23T00:30:00Z', 0],
  ['02:00-03:00', 'Asia/Kathmandu', '2026-03-23T20:00:00Z', 15],
  ['Sun 22:00-23:00', 'Europe/Berlin', '2026-03-28T21:00:00Z', 23 * 60],
  ['Sun 02:30-04:00', 'Europe/Berlin', '2026-03-29T00:00:00Z', 60],
  ['Sun 02:00-03:00', 'Europe/Berlin', '2026-03-29T00:00:00Z', 7 * 24 * 60],
  ['Sun 22:00-23:00', 'Europe/Berlin', '2026-10-24T20:00:00Z', 25 * 60],
  ['Sun 02:00-02:30', 'Europe/Berlin', '2026-10-25T00:45:00Z', 15],
  ['Sun 03:00-04:00', 'Europe/Berlin', '2026-10-25T00:30:00Z', 90],
  ['22:00-23:00', 'PST', '2026-01-06T05:00:00Z', 60],
])('%s in %s, at %s: opens in %i minutes', (window, timeZone, time, minutes) => {
  expect(untilOpenMs({ timeZone, windows: [window] }, Date.parse(time))).toBe(minutes * 60_000)
})

test.each(['', 'Mon', '22:00', '22:00-22:00', '24:00-02:00', '22:00-24:30', 'Monday 22:00-05:00', '9:00-17:00'])(
  '"%s" is no window',
  (window) => expect(openings(window)).toBe(null),
)
