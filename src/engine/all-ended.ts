/** Waits until all have ended, then throws the first error if there is one. */
export async function allEnded<Result>(
  promises: readonly Promise<Result>[] | ReadonlySet<Promise<Result>>,
): Promise<Result[]> {
  await Promise.allSettled(promises)
  return await Promise.all(promises)
}
