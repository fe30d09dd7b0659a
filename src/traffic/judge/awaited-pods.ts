import type { KubePod } from '../../access/kube/facts.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { podsOf } from '../probes/pair-policies.ts'
import { type Path, podOf, sandboxOf } from '../probes/pairs.ts'
import { isShortLived } from '../probes/representatives.ts'
import { intentionsOf } from './intended.ts'
import type { Judged } from './judge.ts'
import { allPairsTried, isMissing } from './pair-findings.ts'
import { orAccept } from './wording.ts'

const isLeaving = (pod: KubePod): boolean => pod.terminating === true || isShortLived(pod) || hasEnded(pod)

/**
 * Blocks while a recorded pair or traffic path is not tried, and one of its pods is expected back: it was ready, and still exists.
 * Pods are known by their uid, because a new one that is starting may have the old one's name.
 */
export function podsAwaited(judged: readonly Judged[], before: Facts, now: Facts): Finding[] {
  const { whyClosed } = intentionsOf(before, now)
  const missing = judged.filter((one) => (one.sort === 'pair' || one.sort === 'north-south') && isMissing(one))
  const paths = missing.filter((one) => whyClosed(one) === null)
  const endsOf = (one: Path) => [podOf(before, one.from), ...podsOf(before, one)]
  const ends = paths.flatMap(endsOf)
  const wereReady = new Set(ends.flatMap((pod) => (pod?.ready ? [pod.uid] : [])))
  const isBack = (pod: KubePod) => pod.ready && (pod.hostNetwork || sandboxOf(pod, now) !== undefined)
  const awaited = now.kube.pods.filter((pod) => wereReady.has(pod.uid) && !isLeaving(pod) && !isBack(pod))
  if (awaited.length === 0) return []
  const theirs = paths.filter((one) => endsOf(one).some((end) => awaited.some(({ uid }) => uid === end?.uid)))
  return [
    orAccept(
      allPairsTried.blocks(
        `these pods were ready before and are not now, so their connections were not tried: ${firstFew(awaited.map(namespacedName))}`,
        "see why: kubectl describe pod -n NAMESPACE NAME. If a pod's failure has nothing to do with the network, delete the pod, and then run migrate resume",
      ),
      theirs,
    ),
  ]
}
