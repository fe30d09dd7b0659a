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
  while (chosen.length < count) {
    const preferred = left.filter(({ id }) => first.has(id))
    const among = preferred.length > 0 ? preferred : left
    const costs = among.map(({ traits }) => traits.reduce((sum, trait) => sum + (seen.get(trait) ?? 0), 0))
    const one = among[costs.indexOf(costs.reduce((least, cost) => Math.min(least, cost), Number.POSITIVE_INFINITY))]
    if (!one) break
    left.splice(left.indexOf(one), 1)
    note(one)
    chosen.push(one)
  }
  return chosen
}
