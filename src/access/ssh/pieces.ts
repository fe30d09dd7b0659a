/**
 * Large data travels in pieces, each when the last has arrived. SSH itself would queue 2 MiB for every node, and on a thin line a
 * keepalive or a guard's renewal would wait behind that for minutes. Pure.
 */
import { duration } from '../../base/duration.ts'

/** A piece takes about this long, so nothing waits longer behind it. */
const pieceMs = 1_000
export const leastPieceBytes = 32 * 1024
export const mostPieceBytes = 8 * 1024 ** 2

/** The size of the next piece, from how long the last one took. */
export function nextPieceBytes(lastBytes: number, tookMs: number): number {
  const fitting = Math.floor((lastBytes * pieceMs) / Math.max(tookMs, 1))
  return Math.max(leastPieceBytes, Math.min(fitting, 4 * lastBytes, mostPieceBytes))
}

/** How often a person is told how far a transfer is. */
export const toldEveryMs = 10_000

const megabytes = (bytes: number): string => (bytes / 1e6).toFixed(1)

/** `3.2 of 18.6 MB, about 2 min left` */
export function transferText(doneBytes: number, totalBytes: number, tookMs: number): string {
  const amount = `${megabytes(doneBytes)} of ${megabytes(totalBytes)} MB`
  if (doneBytes === 0) return amount
  const leftMs = ((totalBytes - doneBytes) * tookMs) / doneBytes
  const unitMs = leftMs > 90_000 ? 60_000 : 10_000
  return `${amount}, about ${duration(Math.max(1, Math.round(leftMs / unitMs)) * unitMs)} left`
}
