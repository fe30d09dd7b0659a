/** What ends when a runbook replaces Cilium by flannel, and has no former state to restore. Pure. */

import { installedValues } from '../../cluster/cilium/standing.ts'
import { flannelPortClosed } from '../../cluster/firewall/checks.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isOfServiceLb } from '../../cluster/pods/turns.ts'
import { comparePolicies } from '../../cluster/policies/compare.ts'
import { ciliumOf } from '../../cluster/policies/enforcers.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts, FamilyName } from '../../model/facts/facts.ts'
import { about, firstFew, namesOf, orFine, readAgain } from '../../model/steps/finding.ts'

const check = about('without-cilium', 'nothing of yours ends with Cilium')

function ownPoliciesEnd({ kube }: Facts): Finding[] {
  const { policies, rules = [] } = kube.cilium
  if (policies === undefined) return [check.unsure("the saved facts lack Cilium's own policies", readAgain)]
  const names = [...new Set(rules.map(({ namespace, name }) => (namespace === null ? name : `${namespace}/${name}`)))]
  if (names.length === 0) return []
  return [
    check.harms(
      namesOf('cilium-policy-ends', names),
      `Cilium's own policies stay as objects, but nothing will enforce them: ${firstFew(names)}`,
      'write a NetworkPolicy for each one that you need, and then delete it',
    ),
  ]
}

/** The comparison is that of a move, so what would close there opens here. */
const policiesDiffer = (facts: Facts): Finding[] =>
  comparePolicies(facts, ciliumOf(facts)).differences.map(({ policy, effect, connections }) =>
    check.harms(
      [`policy-${effect === 'closes' ? 'opens' : 'closes'}:${policy}`],
      `kube-router reads ${policy} differently, and will ${effect === 'closes' ? 'allow' : 'refuse'} these connections: ${firstFew(connections)}`,
      'write the policy so that both read it alike: docs/policies.md#differences',
    ),
  )

function addressesEnd({ balancers, kube }: Facts): Finding[] {
  if (balancers === undefined || balancers.pools.length === 0) return []
  const hasOther = kube.pods.some(isOfServiceLb) || balancers.metalLb?.speaker.isOff === false
  const names = balancers.services
    .filter((one) => one.addresses.length > 0 && (one.class === null ? !hasOther : one.class.startsWith('io.cilium/')))
    .map(namespacedName)
  if (names.length === 0) return []
  return [
    check.harms(
      namesOf('address-ends', names),
      `these Services have their addresses from Cilium's pools, and nothing will answer there: ${firstFew(names)}`,
      'give them another load balancer first: MetalLB with the same addresses, or ServiceLB',
    ),
  ]
}

function encryptionEnds(facts: Facts): Finding[] {
  const isEncrypted = ['enable-wireguard', 'enable-ipsec'].some((key) => facts.kube.cilium.config?.[key] === 'true')
  if (!isEncrypted || backendOf(facts) === 'wireguard-native') return []
  return [
    check.harms(
      ['encryption-ends'],
      `Cilium encrypts the pods' packets between nodes, and flannel's ${backendOf(facts)} does not`,
      'encrypt the network between the nodes in another way first',
    ),
  ]
}

export const withoutCiliumReads: readonly FamilyName[] = ['kube', 'k3s', 'network', 'netfilter', 'balancers']

export const nothingEndsWithCilium = (facts: Facts): Finding[] =>
  facts.kube.cilium.chart === null && facts.kube.cilium.config === null
    ? []
    : orFine(
        [
          ...ownPoliciesEnd(facts),
          ...policiesDiffer(facts),
          ...addressesEnd(facts),
          ...encryptionEnds(facts),
          ...flannelPortClosed(facts, installedValues(facts)),
        ],
        check,
        'no policy, address or encryption depends on it',
      )
