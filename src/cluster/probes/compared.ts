/** What has become of paths between two records. Pure. */

export interface Compared<Tried> {
  /** These three were tried both times, and are as they were tried now. */
  kept: Tried[]
  lost: Tried[]
  opened: Tried[]
  /** They fail now, and were not seen to work before. */
  failing: Tried[]
  /** As they were tried before. Their client is gone, or has ended between the read of the pods and the attempt. */
  untried: Tried[]
}

/**
 * It does not matter how an attempt fails, because Cilium drops what kube-router rejects.
 * @param keyOf the same for a path of before and the one that stands for it now
 * @param isAsGood whether a path that answers both times still works
 */
export function compared<Tried extends { outcome: string }>(
  before: readonly Tried[],
  now: readonly Tried[],
  keyOf: (path: Tried) => string,
  isAsGood: (is: Tried, was: Tried) => boolean = () => true,
): Compared<Tried> {
  const answers = ({ outcome }: Tried) => outcome === 'ok'
  const attempted = now.filter(({ outcome }) => outcome !== 'no-netns')
  const tried = new Map(attempted.map((path) => [keyOf(path), path]))
  const worked = new Set(before.filter(answers).map(keyOf))
  const failing = attempted.filter((path) => !answers(path) && !worked.has(keyOf(path)))
  const found: Compared<Tried> = { kept: [], lost: [], opened: [], failing, untried: [] }
  for (const was of before) {
    const is = tried.get(keyOf(was))
    if (is === undefined) found.untried.push(was)
    else if (answers(was)) found[answers(is) && isAsGood(is, was) ? 'kept' : 'lost'].push(is)
    else if (answers(is)) found.opened.push(is)
  }
  return found
}
