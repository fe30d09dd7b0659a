const [mostTexts, mostCharacters] = [20_000, 1_000]

/**
 * Keeps the results of a pure function of short texts that come again and again, such as keys. Callers share a result.
 * A full cache is emptied: the bookkeeping of an LRU cache would take as long as these functions.
 */
export function cached<Result extends NonNullable<unknown>>(
  compute: (text: string) => Result,
): (text: string) => Result {
  const results = new Map<string, Result>()
  return (text) => {
    if (text.length > mostCharacters) return compute(text)
    const known = results.get(text)
    if (known !== undefined) return known
    if (results.size === mostTexts) results.clear()
    // A text that was cut out of a long answer would keep all of that in memory.
    const copy = structuredClone(text)
    const result = compute(copy)
    results.set(copy, result)
    return result
  }
}

/** Keeps the result of a pure function for its last argument, which must not change afterwards. */
export function keepingLast<Given, Result>(compute: (given: Given) => Result): (given: Given) => Result {
  let last: { given: Given; result: Result } | undefined
  return (given) => {
    if (last === undefined || last.given !== given) last = { given, result: compute(given) }
    return last.result
  }
}
