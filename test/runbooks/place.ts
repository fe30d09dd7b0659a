/** Where a step stands. `indexOf` would put a step that is missing before all others. */
export function placeOf(ids: readonly string[], id: string): number {
  if (!ids.includes(id)) throw new Error(`there is no step ${id}`)
  return ids.indexOf(id)
}
