/** What a rollback has tried in this command, and whether it may try that again. That is all it remembers of a node. Pure. */
export interface Try {
  stepId: string
  target: string
  /** Changes when a node or the API falls sick or recovers. */
  situation: string
  beganMs: number
  endMs: number
  /** undefined: the action has ended well, which does not mean that it has helped. */
  error: unknown
  /** It was made when nothing else was left to do. */
  isLastChance: boolean
}

const mostInOneSituation = 3
const mostInAll = 8
const longMs = 60_000
const oldMs = 30_000

/** A lost answer is worth another try at once. A long wait is worth one only when the cluster has changed, or as a last chance. */
export function mayRepeat(earlier: readonly Try[], now: Pick<Try, 'situation' | 'beganMs' | 'isLastChance'>): boolean {
  const alike = earlier.filter(({ situation }) => situation === now.situation)
  const wereQuick = alike.every(({ beganMs, endMs }) => endMs - beganMs < longMs)
  if (earlier.length < mostInAll && alike.length < mostInOneSituation && wereQuick) return true
  return now.isLastChance && earlier.every(({ isLastChance, endMs }) => !isLastChance && now.beganMs - endMs > oldMs)
}
