import { additionTo, policyManifest } from '../../cluster/policies/manifests.ts'
import type { Policy } from '../../cluster/policies/verdict.ts'
import { podOf } from '../../traffic/probes/pairs.ts'
import { selecting } from '../../traffic/probes/representatives.ts'
import type { Evidence } from '../baseline/evidence.ts'
import type { Advice } from './diagnosis.ts'

/**
 * The policies that select a pod, in either direction.
 * @param pod `namespace/name`
 */
export function policiesSelecting({ facts }: Evidence, pod: string): Policy[] {
  const found = podOf(facts, pod)
  return found === undefined ? [] : selecting(facts.kube.policies, found)
}

const restrictsEgress = ({ spec }: Policy): boolean =>
  (spec.policyTypes?.includes('Egress') ?? spec.egress.length > 0) &&
  !spec.egress.some(({ to, ports }) => to.length === 0 && ports.length === 0)

/**
 * Two tests for a pod that policies select. Test A opens its egress: are the egress rules the problem? Test B deletes the
 * policies: is it enough to be selected at all?
 * @param pods `namespace/name`, the most affected first. The first one with restricted egress is tested.
 */
export function policyTests(evidence: Evidence, pods: readonly string[]): Advice[] {
  const pod = pods.find((one) => policiesSelecting(evidence, one).some(restrictsEgress)) ?? pods[0]
  if (pod === undefined) return []
  const policies = policiesSelecting(evidence, pod)
  const egress = policies.find(restrictsEgress)
  return [...(egress === undefined ? [] : [testA(pod, egress)]), ...testB(pod, policies)]
}

function testA(pod: string, egress: Policy): Advice {
  const { name, manifest } = additionTo(egress, 'open-egress-test', { policyTypes: ['Egress'], egress: [{}] })
  return {
    text: `Test A: allow all egress of ${pod}. Apply this policy in addition to ${egress.namespace}/${egress.name}; ingress stays restricted. If connections still fail, the egress rules are not the cause: continue with test B. Undo: kubectl -n ${egress.namespace} delete networkpolicy ${name}`,
    warning: 'until you undo it, all pods that this policy selects can connect to anything',
    manifest,
  }
}

function testB(pod: string, policies: readonly Policy[]): Advice[] {
  const [first] = policies
  if (first === undefined) return []
  const [what, them] =
    policies.length === 1
      ? ['the NetworkPolicy that selects', 'it']
      : [`the ${policies.length} NetworkPolicies that select`, 'them']
  return [
    {
      text: `Test B: delete ${what} ${pod}. If connections stop failing, kube-router's rules are the cause. To put ${them} back, apply this manifest.`,
      warning: `until you put ${them} back, anyone can connect to the selected pods, and these can connect to anything`,
      command: `kubectl -n ${first.namespace} delete networkpolicy ${policies.map(({ name }) => name).join(' ')}`,
      manifest: policies.map((policy) => policyManifest(policy)).join('---\n'),
    },
  ]
}
