import type { KubeFacts, KubePod } from '../../access/kube/facts.ts'
import type { LabelSelector, PolicyPeer, PolicySpec } from '../../access/kube/policy-spec.ts'
import { matches, type Policy, policiesOf } from './verdict.ts'

type Ports = PolicySpec['ingress'][number]['ports']

/** An ingress rule that selects hostNetwork pods only. It matches nobody: docs/policies.md#pods-on-the-host-network */
export interface HostNetworkRule {
  policy: Policy
  ports: Ports
  /** The hostNetwork pods that the rule means to let in. */
  sources: readonly KubePod[]
  /** The pods that the policy selects. */
  backends: readonly KubePod[]
}

const matchesNothing: LabelSelector = { matchLabels: {}, matchExpressions: [] }

/** The pods whose labels a peer selects. Pods of Jobs come and go; rules are not written for them. */
function podsOf(kube: KubeFacts, namespace: string, { podSelector, namespaceSelector }: PolicyPeer): KubePod[] {
  const inNamespaces = kube.namespaces.filter(({ name, labels }) =>
    namespaceSelector === null ? name === namespace : matches(namespaceSelector, labels),
  )
  const names = new Set(inNamespaces.map(({ name }) => name))
  return kube.pods.filter(
    (pod) =>
      pod.phase === 'Running' &&
      !pod.owner?.startsWith('Job/') &&
      names.has(pod.namespace) &&
      matches(podSelector ?? matchesNothing, pod.labels),
  )
}

/** Rules whose selectors name hostNetwork pods and no others. If others are named too, the rule may be for those. */
export function hostNetworkRules({ facts: { kube } }: { facts: { kube: KubeFacts } }): HostNetworkRule[] {
  return kube.policies.flatMap((policy) => {
    const backends = kube.pods.filter(
      (pod) => pod.phase === 'Running' && policiesOf([policy], pod, 'Ingress').length > 0,
    )
    if (backends.length === 0) return []
    return policy.spec.ingress.flatMap(({ from, ports }) => {
      const sources = from
        .filter(({ ipBlock }) => ipBlock === null)
        .map((peer) => podsOf(kube, policy.namespace, peer))
        .filter((pods) => pods.length > 0 && pods.every(({ hostNetwork }) => hostNetwork))
        .flat()
      return sources.length === 0 ? [] : [{ policy, ports, sources: [...new Set(sources)], backends }]
    })
  })
}

/** Whether a rule opens this port. A named port is the container's. */
export const opensPort = ({ ports }: HostNetworkRule, port: number, backend: KubePod): boolean =>
  ports.length === 0 ||
  ports.some(({ port: own, endPort }) => {
    if (own === null) return true
    if (typeof own === 'number') return port >= own && port <= (endPort ?? own)
    return backend.containerPorts?.some((one) => one.name === own && one.port === port) ?? false
  })
