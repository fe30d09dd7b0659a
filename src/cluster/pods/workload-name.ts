/** The name of a pod that outlives it. Pure. */

/** Kubernetes makes random names and hashes of these. */
const random = '[bcdfghjklmnpqrstvwxz24-9]'

/**
 * What a StatefulSet, DaemonSet, Job, Deployment or CronJob appends to its name for a pod. A long name is cut, and loses the last
 * dash with it. For Go and JavaScript alike.
 */
export const podSuffix = `-([0-9]+|${random}{5,15}|(${random}{6,10}|[0-9]{5,8})-?${random}{5})$`
const suffixPattern = new RegExp(podSuffix)

/** By the pod's name alone, as a node must do it. */
export const workloadOf = ({ namespace, name }: { namespace: string; name: string }): string =>
  `${namespace}/${name}`.replace(suffixPattern, '')
