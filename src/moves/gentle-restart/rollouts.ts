/**
 * A node that restarts K3s or Cilium's agent keeps the backends that its Services had. If a rollout ends an old pod meanwhile,
 * that node sends clients to a pod that is gone. A Deployment waits for its new pod, so holding that one back pauses it. Pure.
 */
import type { KubeFacts, KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import { workloadOf, workloadTitle } from '../../cluster/pods/workload.ts'

type Workloads = Pick<KubeFacts, 'pods' | 'services'>

/** Not `ready`, because a restarted kubelet reports its pods as not ready for a moment. */
const serves = ({ phase, waiting, terminating }: KubePod): boolean =>
  phase === 'Running' && waiting === null && !terminating

/** The pods of each Deployment that has two versions, and still serves a Service. */
function rollouts({ pods, services }: Workloads): KubePod[][] {
  const deployed = pods.filter((pod) => !hasEnded(pod) && !pod.hostNetwork && workloadOf(pod).kind === 'Deployment')
  return [...Map.groupBy(deployed, workloadTitle).values()].filter(
    (own) =>
      new Set(own.map(({ owner }) => owner)).size > 1 &&
      services.some((service) => podsBehind(own, service).some(serves)),
  )
}

/** The new pods of rollouts that have no address yet. Their Services are served while they wait. */
export const successors = (workloads: Workloads): KubePod[] =>
  rollouts(workloads).flatMap((pods) => pods.filter(({ ip }) => ip === null))

/** The pods of rollouts that may soon join or leave a Service. */
export function podsInMotion(workloads: Workloads, isHeld: (node: string, namespace: string) => boolean): KubePod[] {
  const staysOut = ({ ip, node, namespace, terminating }: KubePod) =>
    ip === null && (terminating || node === null || isHeld(node, namespace))
  return rollouts(workloads).flatMap((pods) => {
    const moving = pods.filter((pod) => (!pod.ready || pod.terminating) && !staysOut(pod))
    // When a Deployment waits for no pod, it is about to end one.
    return moving.length > 0 || pods.some(({ ready, terminating }) => !ready && !terminating) ? moving : pods
  })
}
