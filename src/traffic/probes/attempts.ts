import { attemptClasses } from './facts.ts'
import type { Attempt } from './requests.ts'

export type { Attempt }

/** How an attempt to connect ended. */
export type AttemptClass = (typeof attemptClasses)[number]

/** Without the source's network namespace, or after an unknown error, an attempt says nothing about the network. */
export const isConclusive = (outcome: AttemptClass): boolean => outcome !== 'no-netns' && outcome !== 'other'

const attemptLine = /^([^\t]+)\t(\d{13})\t(\d{1,7})\t([^\t]+)\t([^\t]*)(?:\t(\d{0,7})(?:\t|$)|$)/

function parseAttempt(line: string): Attempt | [] {
  const [, id, at, duration, word, saidBase64, firstByte] = attemptLine.exec(line) ?? []
  const outcome = attemptClasses.find((one) => one === word)
  if (id === undefined || outcome === undefined) return []
  const said = saidBase64 ? Buffer.from(saidBase64, 'base64').toString('utf8').slice(0, 120) : null
  const firstByteMs = firstByte ? Number(firstByte) : null
  return { id, atMs: Number(at), durationMs: Number(duration), outcome, said, firstByteMs }
}

/** Reads the results of a probe's unit. `broken` counts unreadable lines, which remain after a power cut. */
export function parseAttempts(text: string): { attempts: Attempt[]; broken: number } {
  const lines = text.split('\n').filter((line) => line !== '')
  const attempts = lines.flatMap(parseAttempt)
  return { attempts, broken: lines.length - attempts.length }
}
