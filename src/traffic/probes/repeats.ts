/** Silence counts only if it repeats. One answer is proof, because no lost packet can cause it. */

/**
 * How many attempts each round makes at once. A round begins when the one before it has failed, so that a burst of losses ends
 * in between. If a line makes one attempt in ten fail, all seven fail once in ten million times.
 */
export const attemptsOfRounds = [1, 2, 4] as const

export const copies = <T>(one: T, count: number): T[] => Array.from({ length: count }, () => one)

/** Tries one path until an attempt settles it. @returns that attempt, or else the last */
export async function untilSettled<Result>(
  attempt: () => Promise<Result>,
  settles: (result: Result) => boolean,
): Promise<Result> {
  let last = await attempt()
  for (const count of attemptsOfRounds.slice(1)) {
    if (settles(last)) break
    const results = await Promise.all(copies(attempt, count).map((again) => again()))
    last = results.find(settles) ?? results[0] ?? last
  }
  return last
}
