import { attemptClasses } from './facts.ts'
import type { Target } from './pairs.ts'

/** How an attempt to connect ended. */
export type AttemptClass = (typeof attemptClasses)[number]

/** Without the source's network namespace, or after an unknown error, an attempt says nothing about the network. */
export const isConclusive = (outcome: AttemptClass): boolean => outcome !== 'no-netns' && outcome !== 'other'

export interface Attempt {
  /** Pair.id */
  id: string
  /** When it began, by the node's clock. */
  atMs: number
  durationMs: number
  outcome: AttemptClass
  /** The last line that the server sent. null: none, or not read. A pod wrote it, so escape it before you show it. */
  said: string | null
  /** For http: time until the first byte of the answer. null: no answer, or not http. */
  firstByteMs: number | null
}

/** Reads the results of probe.sh. `broken` counts unreadable lines, which remain after a power cut. */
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

/** The input of probe.sh. */
export function targetLines(targets: readonly Target[]): string {
  return targets.map(({ id, netns, address, port, kind }) => `${id}\t${netns}\t${address}\t${port}\t${kind}\n`).join('')
}
