import { duration } from '../base/duration.ts'
import type { GatherProgress } from '../evidence/baseline/gather.ts'
import { liveLine } from './live-line.ts'

const plainEveryMs = 60_000

/** The progress of a watch in one line. It is redrawn on a terminal, and printed once a minute elsewhere. */
export function watchLine(stream: NodeJS.WriteStream, live: boolean, now: () => number) {
  let shownMs = Number.NEGATIVE_INFINITY
  let ending = false
  const line = live ? liveLine(stream) : null
  return {
    show(progress: GatherProgress) {
      if (ending) return
      if (line !== null) return line.show(watchText(progress))
      if (progress.leftMs === null || now() - shownMs < plainEveryMs) return
      shownMs = now()
      stream.write(`${watchText(progress)}\n`)
    },
    /** After Ctrl-C: says that the last attempts still end, and how to stop at once. */
    ending() {
      ending = true
      line?.clear()
      stream.write(
        'Waiting for the last connection attempts to end. To stop at once and lose the results, press Ctrl-C again\n',
      )
    },
    /** Removes the line from the screen. */
    close() {
      if (!ending) line?.clear()
    },
  }
}

/**
 * `9 min 58 s left, 62 pairs: 240 attempts, 3 failed, 12 packets refused, 2 syncs, 9 changes (Ctrl-C ends early and
 * keeps the result)`
 */
export function watchText({ leftMs, pairs, attempts, failures, ...beside }: GatherProgress): string {
  if (leftMs === null) return 'reading the cluster and trying its connections, which can take a minute'
  const { rejects, reconciles, churn } = beside
  const seen = `${attempts} attempts, ${failures} failed, ${rejects === null ? 'refused packets not counted' : `${rejects} packets refused`}, ${reconciles} syncs, ${churn} changes`
  return `${duration(Math.round(leftMs / 1000) * 1000)} left, ${pairs} pairs: ${seen} (Ctrl-C ends early and keeps the result)`
}
