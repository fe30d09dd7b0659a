export const compareText = (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0)

/**
 * Picks one after another, each time the one that shares the fewest traits with those already picked.
 * @param earlier picked from other lists
 */
export function pickVaried<T extends { id: string; traits: readonly string[] }>(
  list: readonly T[],
  count: number,
  firstIds: readonly string[] = [],
  earlier: readonly T[] = [],
): T[] {
  const first = new Set(firstIds)
  const left = list.toSorted((a, b) => compareText(a.id, b.id))
  const seen = new Map<string, number>()
  const note = ({ traits }: T) => {
    for (const trait of traits) seen.set(trait, (seen.get(trait) ?? 0) + 1)
  }
  earlier.forEach(note)
  const chosen: T[] = []
  while (chosen.length < count && left.length > 0) {
    let best = 0
    let bestCost = Number.POSITIVE_INFINITY
    const hasFirst = first.size > 0 && left.some(({ id }) => first.has(id))
    for (const [index, one] of left.entries()) {
      if (hasFirst && !first.has(one.id)) continue
      const cost = one.traits.reduce((sum, trait) => sum + (seen.get(trait) ?? 0), 0)
      if (cost < bestCost) {
        best = index
        bestCost = cost
      }
    }
    const [one] = left.splice(best, 1)
    if (!one) break
    note(one)
    chosen.push(one)
  }
  return chosen
}
