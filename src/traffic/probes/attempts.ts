import { attemptClasses } from './facts.ts'
import type { Attempt } from './requests.ts'

export type { Attempt }

/** How an attempt to connect ended. */
export type AttemptClass = (typeof attemptClasses)[number]

/** Without the source's network namespace, or after an unknown error, an attempt says nothing about the network. */
export const isConclusive = (outcome: AttemptClass): boolean => outcome !== 'no-netns' && outcome !== 'other'

/** Reads the results of a probe's unit. `broken` counts unreadable lines, which remain after a power cut. */
export function parseAttempts(text: string): { attempts: Attempt[]; broken: number } {
  const attempts: Attempt[] = []
  let broken = 0
  for (const line of text.split('\n')) {
    if (line === '') continue
    const [id, at, duration, outcome, saidBase64, firstByte] = line.split('\t')
    if (
      !id ||
      saidBase64 === undefined ||
      !/^\d{13}$/.test(at ?? '') ||
      !/^\d{1,7}$/.test(duration ?? '') ||
      !isClass(outcome) ||
      !/^\d{0,7}$/.test(firstByte ?? '')
    ) {
      broken++
      continue
    }
    const said = saidBase64 === '' ? null : Buffer.from(saidBase64, 'base64').toString('utf8').slice(0, 120)
    const firstByteMs = firstByte ? Number(firstByte) : null
    attempts.push({ id, atMs: Number(at), durationMs: Number(duration), outcome, said, firstByteMs })
  }
  return { attempts, broken }
}

function isClass(text: string | undefined): text is AttemptClass {
  return attemptClasses.some((one) => one === text)
}
