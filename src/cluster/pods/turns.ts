/** The order in which a node's pods restart, so that DNS and each workload keep a pod that serves. */

import type { Facts } from '../../model/facts/facts.ts'
import type { Sandbox } from './containerd.ts'
import { namespacedName } from './namespaced-name.ts'
import { workloadForKubectl } from './workload.ts'

export type Pod = Facts['kube']['pods'][number]

/** Anyone can set the label on pods of their own namespace. */
export const isOfServiceLb = ({ labels }: Pod): boolean => 'svccontroller.k3s.cattle.io/svcname' in labels

/** Of a pod of ServiceLB, as `namespace/name`. */
export function serviceOfPod({ labels }: Pod): string | undefined {
  const label = (key: string) => labels[`svccontroller.k3s.cattle.io/${key}`]
  return label('svcname') && `${label('svcnamespace')}/${label('svcname')}`
}

export const isDns = ({ namespace, labels }: Pod): boolean =>
  namespace === 'kube-system' && labels['k8s-app'] === 'kube-dns'

/** The same for pods that can take over each other's work. */
const replicaKey = (pod: Pod): string => (isDns(pod) ? 'dns' : `${pod.namespace}/${workloadForKubectl(pod)}`)

/** Other pods may end for good when they are stopped, so nothing can wait for them. */
export const isReplica = (pod: Pod): boolean => !pod.hostNetwork && pod.restartPolicy === 'Always'

/** Pods that restart without waiting for each other. */
export interface Turn {
  sandboxes: Sandbox[]
  /** Pods that should serve on the new network before these stop. They are in an earlier turn, or moved before a resume. */
  after: Pod[]
}

/**
 * DNS comes first, because every other pod needs it while it starts. Of DNS and of each workload, half of the ready pods restart, and the
 * others when those are back. So there are at most four turns, however many pods a node has.
 * @param pods all pods of the node
 * @param sandboxes those to stop
 */
export function turnsOf(pods: readonly Pod[], sandboxes: readonly Sandbox[]): Turn[] {
  const stopping = new Set(sandboxes.map(namespacedName))
  const dns = new Set(pods.filter(isDns).map(namespacedName))
  const secondHalf = secondHalves(
    pods.filter((pod) => pod.ready && isReplica(pod) && stopping.has(namespacedName(pod))),
  )
  const turnOf = (name: string) => (dns.has(name) ? 0 : 2) + (secondHalf.has(name) ? 1 : 0)
  const byTurn = Map.groupBy(sandboxes.toSorted(byName), (one) => turnOf(namespacedName(one)))
  return [...byTurn]
    .sort(([a], [b]) => a - b)
    .map(([turn, own]) => {
      const names = new Set(own.map(namespacedName))
      const workloads = new Set(pods.filter((pod) => names.has(namespacedName(pod))).map(replicaKey))
      const isEarlier = (name: string) => !stopping.has(name) || turnOf(name) < turn
      const isNeeded = (pod: Pod) => isReplica(pod) && (isDns(pod) || workloads.has(replicaKey(pod)))
      return { sandboxes: own, after: pods.filter((pod) => isEarlier(namespacedName(pod)) && isNeeded(pod)) }
    })
}

/**
 * How many of these pods are down at once.
 * @param together the groups of nodes that restart their pods at the same time. Any other node does so alone
 */
export function mostAtOnce(pods: readonly Pod[], together: readonly (readonly string[])[]): number {
  const replicas = pods.filter((pod) => pod.ready && isReplica(pod))
  const onNodes = Map.groupBy(replicas, ({ node }) => node ?? '')
  const downOn = (node: string, own = onNodes.get(node) ?? []) => own.length - secondHalves(own).size
  const groups = [...together, ...[...onNodes.keys()].map((node) => [node])]
  return Math.max(0, ...groups.map((nodes) => nodes.reduce((sum, node) => sum + downOn(node), 0)))
}

function secondHalves(replicas: readonly Pod[]): Set<string> {
  const workloads = [...Map.groupBy(replicas.toSorted(byName), replicaKey).values()]
  return new Set(workloads.flatMap((own) => own.slice(Math.ceil(own.length / 2))).map(namespacedName))
}

const byName = (a: Pod | Sandbox, b: Pod | Sandbox): number => (namespacedName(a) < namespacedName(b) ? -1 : 1)

export const isVpnClient = ({ managesNetwork, vpnClient }: Pod): boolean =>
  managesNetwork === 'gluetun' || vpnClient === true
