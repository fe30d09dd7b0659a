import type { KubeApi } from '../../access/kube/api.ts'
import { nullIfFailed } from '../../base/errors.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { Facts } from '../../model/facts/facts.ts'

/** Seconds pass between the read of the pods and the last probe. If the API does not answer, no silence is excused. */
export async function readEnded(kube: KubeApi, facts: Facts): Promise<Pick<Facts, 'ended'>> {
  const now = await kube.list({ apiVersion: 'v1', kind: 'Pod' }).catch(nullIfFailed)
  if (now === null) return {}
  const living = new Set(now.flatMap(({ metadata }) => (metadata.deletionTimestamp ? [] : metadata.uid)))
  const ended = facts.kube.pods.filter(({ uid }) => !living.has(uid)).map(namespacedName)
  return ended.length === 0 ? {} : { ended }
}
