import type { KubeFacts, KubePod } from '../../access/kube/facts.ts'
import type { PolicySpec } from '../../access/kube/policy-spec.ts'
import { kubeRouter } from './enforcers.ts'
import { podFinder } from './selectors.ts'
import { callOf } from './translation.ts'
import { isPort, ownPods, type Policy, policiesOf } from './verdict.ts'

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

/** Rules whose selectors name hostNetwork pods and no others. If others are named too, the rule may be for those. */
export function hostNetworkRules({ facts: { kube } }: { facts: { kube: KubeFacts } }): HostNetworkRule[] {
  const running = kube.pods.filter(({ phase }) => phase === 'Running')
  // Pods of Jobs come and go; rules are not written for them.
  const lasting = running.filter(({ owner }) => !owner?.startsWith('Job/'))
  const [podsOf, runningIn] = [podFinder(kube.namespaces, lasting), podFinder(kube.namespaces, running)]
  return kube.policies.flatMap((policy) => {
    const backends = runningIn(policy.namespace, ownPods(policy)).filter(
      (pod) => policiesOf([policy], pod, 'Ingress').length > 0,
    )
    if (backends.length === 0) return []
    return policy.spec.ingress.flatMap(({ from, ports }) => {
      const sources = from
        .map((peer) => podsOf(policy.namespace, peer))
        .filter((pods) => pods.length > 0 && pods.every(({ hostNetwork }) => hostNetwork))
        .flat()
      return sources.length === 0 ? [] : [{ policy, ports, sources: [...new Set(sources)], backends }]
    })
  })
}

/** Whether a rule opens this port, in any protocol. A named port is the container's. */
export const opensPort = ({ ports }: HostNetworkRule, port: number, backend: KubePod): boolean =>
  ports.length === 0 ||
  ports.some((one) => isPort(one, callOf({ kind: 'pod', pod: backend }, { ...one, port }), kubeRouter))
