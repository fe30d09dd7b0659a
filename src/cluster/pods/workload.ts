/** The names of a pod that outlive it. Pure. */
import type { KubePod } from '../../access/kube/facts.ts'

type Owned = Pick<KubePod, 'name' | 'owner' | 'labels'>

/** What manages a pod: its Deployment, its other owner, or the pod itself. Who creates a pod can write anything as its owner. */
export function workloadOf({ owner, name: podName, labels }: Owned): { kind: string; name: string } {
  const [kind = 'Pod', name = podName] = owner?.split('/') ?? []
  // A Deployment's ReplicaSets differ in the hash at their end.
  const hash = labels['pod-template-hash']
  return kind === 'ReplicaSet' && hash !== undefined && name.endsWith(`-${hash}`)
    ? { kind: 'Deployment', name: name.slice(0, -hash.length - 1) }
    : { kind, name }
}

/** `shop/web`, for people to read. */
export const workloadTitle = (pod: Owned & Pick<KubePod, 'namespace'>): string =>
  `${pod.namespace}/${workloadOf(pod).name}`

/** `deployment/web`. People copy it into a shell, so an owner with other characters is left out. */
export function workloadForKubectl(pod: Owned): string {
  const { kind, name } = workloadOf(pod)
  const argument = `${kind}/${name}`.toLowerCase()
  return /^[a-z]+\/[a-z0-9.-]+$/.test(argument) ? argument : `pod/${pod.name}`
}

/** Kubernetes makes random names and hashes of these. */
const random = '[bcdfghjklmnpqrstvwxz24-9]'

/**
 * What a StatefulSet, DaemonSet, Job, Deployment or CronJob appends to its name for a pod. A long name is cut, and loses the last
 * dash with it. For Go and JavaScript alike.
 */
export const podSuffix = `-([0-9]+|${random}{5,15}|(${random}{6,10}|[0-9]{5,8})-?${random}{5})$`
const suffixPattern = new RegExp(podSuffix)

/** The name under which a pod's flows are stored. Nodes record them and know no owners, so it follows from the pod's name alone. */
export const flowNameOf = ({ namespace, name }: { namespace: string; name: string }): string =>
  `${namespace}/${name}`.replace(suffixPattern, '')
