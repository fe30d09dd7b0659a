/** `2026-11-21 12:59:06` (UTC, because a report is also read in other time zones). */
export function dateAndTime(ms: number): string {
  return new Date(ms).toISOString().slice(0, 19).replace('T', ' ')
}

/** `12:59:06` (UTC). */
export function clockTime(ms: number): string {
  return new Date(ms).toISOString().slice(11, 19)
}

/** `2026-11-21 12:59:06 to 13:00:44`, with the second date only if it differs. */
export function fromTo(fromMs: number, untilMs: number): string {
  return `${dateAndTime(fromMs)} to ${clockSince(untilMs, fromMs)}`
}

/** The clock (UTC), with the date only if it differs from that of `fromMs`. */
export function clockSince(ms: number, fromMs: number): string {
  const [time, from] = [dateAndTime(ms), dateAndTime(fromMs)]
  return time.startsWith(from.slice(0, 10)) ? clockTime(ms) : time
}
