/** Which nodes must know a new pod before it starts. Pure. */

import type { PolicyPeer } from '../../access/kube/policy-spec.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import { selects } from '../../cluster/policies/cilium-rules.ts'
import { type Direction, evaluatorOf, matches, type Policy, rulesOf } from '../../cluster/policies/verdict.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { HeldPod } from '../in-place/requests.ts'

/*
 * A node takes a pod that it does not know for a host outside the cluster. That matters only where a policy of one of its own
 * pods tells the two apart. Replies pass by the connection table, and routes lead to whole ranges of nodes.
 */

type Kube = Facts['kube']

const directions: readonly Direction[] = ['Ingress', 'Egress']

/** Only the pod's namespace is known here, so every selector of labels may match it. */
function mayMean({ namespaces }: Kube, policy: Policy, peer: PolicyPeer, pod: HeldPod): boolean {
  const { ipBlock, namespaceSelector } = peer
  // It would let an unknown pod through, and no known one. Of a dual-stack pod only the IPv4 address is known here.
  if (ipBlock !== null)
    return (
      ipBlock.cidr.includes(':') ||
      (isInCidr(pod.address, ipBlock.cidr) && !ipBlock.except.some((cidr) => isInCidr(pod.address, cidr)))
    )
  const namespace = namespaces.find(({ name }) => name === pod.namespace)
  if (namespace === undefined) return true
  return namespaceSelector === null ? namespace.name === policy.namespace : matches(namespaceSelector, namespace.labels)
}

/** @returns the function that names them. The pod's own node is left to the caller */
export function nodesThatMustKnow(kube: Kube): (pod: HeldPod) => Set<string> {
  const { selecting } = evaluatorOf(kube)
  const { policies = [], rules } = kube.cilium
  const always = new Set<string>()
  const under = { Ingress: new Map<Policy, Set<string>>(), Egress: new Map<Policy, Set<string>>() }
  for (const pod of kube.pods) {
    if (pod.node === null || hasEnded(pod)) continue
    for (const direction of directions) {
      // The peers of Cilium's own policies are not read.
      if (rules?.some((rule) => selects(kube, rule, { kind: 'pod', pod }, direction)) ?? policies.length > 0)
        always.add(pod.node)
      for (const policy of selecting(pod, direction)) under[direction].getOrInsert(policy, new Set()).add(pod.node)
    }
  }
  return (pod) => {
    const nodes = directions.flatMap((direction) =>
      [...under[direction]].flatMap(([policy, nodes]) => {
        const peers = rulesOf(policy, direction).flatMap((rule) => rule.peers)
        return peers.some((peer) => mayMean(kube, policy, peer, pod)) ? [...nodes] : []
      }),
    )
    return new Set([...always, ...nodes])
  }
}
