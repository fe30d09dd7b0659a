import type { Evidence, FreshPod } from '../baseline/evidence.ts'
import { confidenceOf, diagnosed, notFound, point, type Rule } from './diagnosis.ts'

/** How long a new pod could not connect, from its first attempt on. 0: it connected at once. null: it never connected. */
export function refusedForMs({ attempts }: FreshPod): number | null {
  const worked = attempts.find(([, , outcome]) => outcome === 'ok')
  return worked === undefined ? null : worked[0] - (attempts[0]?.[0] ?? worked[0])
}

/** A sample of the rules covers the time since the one before it. */
const sampleMs = 1_500

/** Whether kube-router rewrote its rules on any node before the pod could connect. */
function cameWithRewrite({ attempts }: FreshPod, { rejects }: Evidence, lastedMs: number): boolean {
  const fromMs = attempts[0]?.[0] ?? 0
  return rejects.some(({ reconcilesMs }) =>
    reconcilesMs.some((atMs) => atMs >= fromMs && atMs <= fromMs + lastedMs + sampleMs),
  )
}

/** kube-router writes a new pod's address into its sets some time after the pod has started to connect. */
export const freshPods: Rule = {
  id: 'fresh-pods',
  judge(evidence) {
    const tried = evidence.freshPods ?? []
    const refused = tried.flatMap((pod) => {
      const lastedMs = refusedForMs(pod)
      const gotError = pod.attempts[0]?.[2] === 'refused' || pod.attempts[0]?.[2] === 'unreachable'
      return lastedMs !== null && lastedMs > 0 && gotError ? [{ pod, lastedMs }] : []
    })
    if (refused.length === 0) return notFound
    const sampled = evidence.rejects.some(({ samplesMs }) => samplesMs.length > 1)
    const rewritten = refused.filter(({ pod, lastedMs }) => cameWithRewrite(pod, evidence, lastedMs)).length
    const points = [
      point('policies allow these connections', true, 'only such connections were tried'),
      point(
        'most new pods are refused at first',
        refused.length * 2 > tried.length,
        `${refused.length} of ${tried.length}`,
      ),
      point(
        'they connect once kube-router has rewritten its rules',
        sampled ? rewritten * 2 > refused.length : undefined,
        sampled ? `${rewritten} of ${refused.length}` : 'the rules were not sampled',
      ),
    ]
    const confidence = confidenceOf(points, rewritten > 0)
    if (confidence === null) return notFound
    return diagnosed({
      rule: 'fresh-pods',
      title: 'kube-router refuses the first connections of new pods',
      what: "A new pod is not yet in the sets of addresses that policies allow. Until kube-router rewrites its rules, the new pod's connections are refused. Short Jobs and CronJobs may fail entirely.",
      where: refused.map(({ pod }) => pod.pod),
      sinceMs: null,
      confidence,
      figures: [
        { what: 'new pods that were refused at first', value: refused.length, unit: 'count' },
        { what: 'longest time', value: Math.max(...refused.map(({ lastedMs }) => lastedMs)), unit: 'ms' },
      ],
      points,
      disproof: 'new pods connect at once',
      advice: [
        {
          text: 'Move to Cilium, which applies the policies to a pod before the pod starts. Check first whether the cluster is ready:',
          command: 'migrate preflight',
        },
        {
          text: 'Until you have moved to Cilium, let new pods retry for some seconds, for example in an init container.',
        },
      ],
      source: 'kube-router#873',
    })
  },
}
