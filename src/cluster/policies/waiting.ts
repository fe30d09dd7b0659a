/** Policies that select no pod now, such as those of a CronJob between two runs, or of a workload that is scaled down. Pure. */
import type { KubePod } from '../../access/kube/facts.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import type { PolicyComparison, PolicyDifference, Reason } from './compare.ts'
import { isAlive } from './ends.ts'
import { matches, type Policy } from './verdict.ts'

export function withoutPods({ kube }: Facts, policies: readonly Policy[]): Policy[] {
  const pods = Map.groupBy(kube.pods.filter(isAlive), ({ namespace }) => namespace)
  return policies.filter(
    ({ namespace, spec }) => !pods.get(namespace)?.some((pod) => matches(spec.podSelector, pod.labels)),
  )
}

function podOf({ namespace, name, spec: { podSelector } }: Policy, sample: KubePod): KubePod {
  const required = podSelector.matchExpressions.filter(({ operator }) => ['In', 'Exists'].includes(operator))
  const labels = {
    ...Object.fromEntries(required.map(({ key, values }) => [key, values[0] ?? ''])),
    ...podSelector.matchLabels,
  }
  return { ...sample, namespace, name: `(a pod of ${name})`, owner: null, labels, ports: [], containerPorts: [] }
}

/** The other reasons depend on a pod's ports and further labels, which are not known. */
const certain: readonly Reason[] = ['inRange', 'toNodes', 'fromNodes', 'wholeNode', 'seesLabel']

/** What differs as soon as each of these policies selects a pod. */
export function onceSelecting(
  facts: Facts,
  waiting: readonly Policy[],
  compare: (facts: Facts) => PolicyComparison,
): PolicyDifference[] {
  const sample = facts.kube.pods.find(isAlive)
  if (waiting.length === 0 || sample === undefined) return []
  const pods = [...facts.kube.pods, ...waiting.map((policy) => podOf(policy, sample))]
  const names = new Set(waiting.map(namespacedName))
  return compare({ ...facts, kube: { ...facts.kube, pods } }).differences.filter(
    ({ policy, reason }) => names.has(policy) && certain.includes(reason),
  )
}
