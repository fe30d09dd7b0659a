/** Policies that select no pod now, such as those of a CronJob between two runs, or of a workload that is scaled down. Pure. */

import type { KubePod } from '../../access/kube/facts.ts'
import type { LabelSelector } from '../../access/kube/policy-spec.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { flowNameOf } from '../pods/workload.ts'
import type { PolicyComparison, PolicyDifference, Reason } from './compare.ts'
import { isAlive, peersOf } from './ends.ts'
import { placedRules } from './ranges.ts'
import { podFinder } from './selectors.ts'
import { matches, ownPods, type Policy, typesOf } from './verdict.ts'

export function withoutPods({ kube }: Facts, policies: readonly Policy[]): Policy[] {
  const podsOf = podFinder(kube.namespaces, kube.pods.filter(isAlive))
  return policies.filter((policy) => podsOf(policy.namespace, ownPods(policy)).length === 0)
}

type Labels = Record<string, string>
type Compare = (facts: Facts) => PolicyComparison

function labelsFor({ matchLabels, matchExpressions }: LabelSelector): Labels {
  const required = matchExpressions.filter(({ operator }) => ['In', 'Exists'].includes(operator))
  return { ...Object.fromEntries(required.map(({ key, values }) => [key, values[0] ?? ''])), ...matchLabels }
}

/** Of the pods that a policy's rules name by their labels, and that may be in its own namespace. */
function labelsOfPeers({ kube }: Facts, { namespace, spec }: Policy): Labels[] {
  const own = kube.namespaces.find(({ name }) => name === namespace)?.labels ?? {}
  return peersOf(spec).flatMap(({ podSelector, namespaceSelector }) =>
    podSelector !== null && (namespaceSelector === null || matches(namespaceSelector, own))
      ? [labelsFor(podSelector)]
      : [],
  )
}

const standIn = (sample: KubePod, namespace: string, name: string, labels: Labels): KubePod => ({
  ...sample,
  namespace,
  name,
  owner: null,
  labels,
  ports: [],
  containerPorts: [],
})

type Recording = Pick<NonNullable<Facts['flows']>, 'cronJobs' | 'controllers'>

/**
 * Some pods of each workload, on the pod network. A CronJob between two runs gets a pod as it would make one, and so does each of
 * these controllers that is scaled down.
 */
export function podsByWorkload(
  kube: Facts['kube'],
  { cronJobs }: Recording,
  controllers: Recording['controllers'] = {},
) {
  const networked = kube.pods.filter(({ hostNetwork, ip }) => !hostNetwork && ip !== null)
  const onHost = new Set(kube.pods.filter(({ hostNetwork }) => hostNetwork).map(flowNameOf))
  const planned = [
    ...Object.entries(controllers).filter(([workload]) => !onHost.has(workload)),
    ...Object.entries(cronJobs).map(([workload, labels]) => [workload, { labels, ports: [] }] as const),
  ].flatMap(([workload, { labels, ports }]) => {
    const [namespace = '', name = ''] = workload.split('/')
    return networked[0]
      ? [[workload, [{ ...networked[0], namespace, name, labels, containerPorts: [...ports] }]] as [string, KubePod[]]]
      : []
  })
  // Two, because they may talk to each other.
  const running = [...Map.groupBy(networked, flowNameOf)].map(([name, pods]) => [name, pods.slice(0, 2)] as const)
  return new Map([...planned, ...running])
}

/** A pod that this selector would select, if the cluster has any pod to copy. */
export function podFor({ kube }: Facts, namespace: string, selector: LabelSelector): KubePod[] {
  const [sample, labels] = [kube.pods.find(isAlive), labelsFor(selector)]
  return sample && matches(selector, labels) ? [standIn(sample, namespace, '(a later pod)', labels)] : []
}

export const isTwoWay = (policy: Policy): boolean => typesOf(policy.spec).length > 1 && placedRules(policy).length > 0

/** As its pods would declare them. The numbers are made up. */
const namedPortsOf = (policy: Policy): NonNullable<KubePod['containerPorts']> =>
  placedRules(policy)
    .flatMap(({ rule }) => rule.ports)
    .flatMap(({ port, protocol }, at) =>
      typeof port === 'string' ? { name: port, port: 61_000 + at, protocol, hostPort: null } : [],
    )

/**
 * The cluster with pods for each of these policies, and for its peers. They are copies of a pod that runs.
 * @param placed what the further pods have in place of that pod's addresses
 */
export function withStandIns(facts: Facts, waiting: readonly Policy[], placed: Partial<KubePod> = {}): Facts {
  const sample = facts.kube.pods.find(isAlive)
  if (sample === undefined) return facts
  const further = { ...sample, ...placed }
  const standIns = waiting.flatMap((policy) => {
    const { namespace, name, spec } = policy
    const own = (like: KubePod, title: string, more: Labels = {}): KubePod => ({
      ...standIn(like, namespace, title, { ...more, ...labelsFor(spec.podSelector) }),
      containerPorts: namedPortsOf(policy),
    })
    const peers = labelsOfPeers(facts, policy)
    return [
      own(sample, `(a pod of ${name})`),
      // A rule may name only some of the policy's own pods.
      ...(isTwoWay(policy) ? [{}, ...peers].map((labels) => own(further, `(another pod of ${name})`, labels)) : []),
      ...peers.map((labels) => standIn(further, namespace, `(a peer of ${name})`, labels)),
    ]
  })
  return { ...facts, kube: { ...facts.kube, pods: [...facts.kube.pods, ...standIns] } }
}

/** Stand-ins can't show these: they depend on a pod's ports, which are not known. */
const uncertain: readonly Reason[] = ['unknownPortOpens', 'sctp', 'several']

/** What differs as soon as each of these policies selects pods, and its peers run. */
export function onceSelecting(facts: Facts, waiting: readonly Policy[], compare: Compare): PolicyDifference[] {
  if (waiting.length === 0) return []
  const policies = new Set(waiting.map(namespacedName))
  // In no range: an ipBlock for the copied address does not mean these.
  const { differences } = compare(withStandIns(facts, waiting, { ip: '', ip6: '' }))
  return differences.filter(({ policy, reason }) => policies.has(policy) && !uncertain.includes(reason))
}
