/**
 * kube-proxy masquerades a client of a NodePort to the address of `flannel.1`. If an ipBlock covers that address, Cilium gives it
 * an identity that only this node knows, and the node at the other end of the tunnel drops it as "Invalid identity". Pure.
 */
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { isInCidr } from '../facts/cidr.ts'
import type { Facts } from '../facts/facts.ts'
import { backendOf } from '../flannel/network.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { blocksOf } from '../policies/ends.ts'
import { about, firstFew } from '../steps/finding.ts'

/** Says nothing where there is no such policy. */
export function stallingPolicies(facts: Facts, { cilium }: Inventory): Finding[] {
  const { nodes, policies } = facts.kube
  if (cilium.move.kind !== 'in-place' || nodes.length < 2 || backendOf(facts) === 'host-gw') return []
  const ofFlannel = nodes.flatMap(({ podCidr }) => podCidr?.split('/')[0] ?? [])
  // All of the world has one identity, which every node knows.
  const covers = (range: string) => !range.endsWith('/0') && ofFlannel.some((address) => isInCidr(address, range))
  const stalling = policies.filter((policy) =>
    blocksOf(policy).some(({ cidr, except }) => [cidr, ...except].some(covers)),
  )
  if (stalling.length === 0) return []
  return [
    about('policies-stall-connections', 'no ipBlock makes open connections hang at the switch').warns(
      `an ipBlock or its exception covers the pod range in ${firstFew(stalling.map(namespacedName))}. At the switch to Cilium, open connections from outside can therefore hang for good, if they enter at another node than their pod's. New connections work`,
      'switch at a time when those clients may reconnect',
    ),
  ]
}
