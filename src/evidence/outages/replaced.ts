/** Pods are deployed and deleted during a run. That one no longer answers is then no outage. */
import type { KubeFacts } from '../../access/kube/facts.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { parseAttempts } from '../../traffic/probes/attempts.ts'
import { podCalledBy } from './outages.ts'

/**
 * A probe's results, in which the attempts after the last answer of such a pod count as not made.
 * A pod of a StatefulSet comes back under its name, with another address.
 */
export function withoutReplaced(results: string, { pods }: KubeFacts): string {
  const startedMs = new Map(pods.filter((pod) => !pod.terminating).map((pod) => [namespacedName(pod), pod.startedMs]))
  const answered = parseAttempts(results).attempts.filter(({ outcome }) => outcome === 'ok')
  const lastMs = new Map(answered.toSorted((a, b) => a.atMs - b.atMs).map(({ id, atMs }) => [id, atMs]))
  return results.replace(/^([^\t\n]+)\t(\d+)\t(\d+)\t[^\t\n]+/gm, (line, id: string, atMs: string, tookMs: string) => {
    const [pod, untilMs = Number.POSITIVE_INFINITY] = [podCalledBy(id), lastMs.get(id)]
    const isReplaced = pod !== null && (startedMs.get(pod) ?? Number.POSITIVE_INFINITY) > untilMs
    return isReplaced && Number(atMs) > untilMs ? `${id}\t${atMs}\t${tookMs}\tno-netns` : line
  })
}
