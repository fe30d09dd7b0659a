/** What Kubernetes reports about pods of kube-system that do not start. Every text in it may come from a node. */
import { z } from 'zod'
import type { KubeApi } from './api.ts'
import { type containerEnd, containerStatuses, list } from './objects.ts'
import { orElse } from './policy-spec.ts'
import { listOf, rawOf } from './read.ts'

const text = orElse(z.string(), '')

const podSchema = z.object({
  metadata: z.object({ name: z.string(), uid: z.string() }),
  status: z.object({ initContainerStatuses: containerStatuses, containerStatuses }),
})

/** The kubelet writes one event for each text, and counts its repetitions. Both times are from its own clock. */
const warningSchema = z.object({
  involvedObject: z.object({ uid: text }),
  reason: text,
  message: text,
  count: orElse(z.number(), 1),
  firstTimestamp: text,
  lastTimestamp: text,
})
const warningList = z.object({ items: list(warningSchema) })

export interface PodFailures {
  /** The containers that do not run now, with the end of their last attempt. */
  ended: (z.infer<typeof containerEnd> & { container: string; restarts: number })[]
  warnings: Omit<z.infer<typeof warningSchema>, 'involvedObject'>[]
}

/** By the pod's name. An API that refuses to list events gives no warnings. */
export async function readPodFailures(api: KubeApi): Promise<Map<string, PodFailures>> {
  const [pods, events] = await Promise.all([
    listOf(api, { apiVersion: 'v1', kind: 'Pod' }, podSchema, 'kube-system'),
    // Each start of an agent leaves some twenty other events.
    rawOf(api, '/api/v1/namespaces/kube-system/events?fieldSelector=type%3DWarning', warningList),
  ])
  const byPod = Map.groupBy(events?.items ?? [], ({ involvedObject }) => involvedObject.uid)
  return new Map(
    pods.map(({ metadata, status }) => {
      const ended = [...status.initContainerStatuses, ...status.containerStatuses].flatMap((one) => {
        // Between two attempts, the kubelet reports the last one in either place.
        const last = one.state?.running ? null : (one.state?.terminated ?? one.lastState?.terminated)
        return last ? { ...last, container: one.name, restarts: one.restartCount } : []
      })
      return [metadata.name, { ended, warnings: byPod.get(metadata.uid) ?? [] }]
    }),
  )
}
