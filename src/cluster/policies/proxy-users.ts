/** Policies on layer 7 or with DNS names send packets to a proxy on the pod's node. Where none gets them, they are lost. Pure. */
import type { Facts } from '../../model/facts/facts.ts'
import { namesOf } from '../../model/steps/finding.ts'
import { hasEnded } from '../pods/readiness.ts'
import { ruleName, selects } from './cilium-rules.ts'

/** Those that apply to a pod on these nodes. @param proxy only those that need this one */
export function proxiedPolicies({ kube }: Facts, nodes: readonly string[], proxy?: 'envoy'): string[] {
  const pods = kube.pods.filter((pod) => !pod.hostNetwork && !hasEnded(pod) && nodes.includes(pod.node ?? ''))
  const rules = (kube.cilium.rules ?? [])
    .filter((rule) => rule.proxy !== undefined && rule.proxy === (proxy ?? rule.proxy))
    .filter((rule) => pods.some((pod) => rule.directions.some((way) => selects(kube, rule, { kind: 'pod', pod }, way))))
  return [...new Set(rules.map(ruleName))]
}

export const proxyLostNames = (policies: readonly string[]): string[] => namesOf('proxy-unreachable', policies)

/** One for each policy and node, to tell a new loss from one that the installed values have already. */
export const proxyLosses = (facts: Facts, nodes: readonly string[], proxy?: 'envoy'): Loss[] =>
  nodes.flatMap((node) => proxyLostNames(proxiedPolicies(facts, [node], proxy)).map((name) => ({ name, node })))

/** A harm's name, and a node on which it happens. */
export interface Loss {
  name: string
  node: string
}

/** If so, a kernel that can't redirect packets cuts them today, and no run is the cause. */
export const redirectsByNetfilter = ({ kube: { cilium } }: Facts): boolean =>
  cilium.config !== null &&
  cilium.config['enable-l7-proxy'] !== 'false' &&
  cilium.config['enable-bpf-tproxy'] !== 'true'
