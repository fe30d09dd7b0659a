/** What ends when a runbook replaces Cilium by flannel, and has no former state to restore. Pure. */

import { installedValues } from '../cluster/cilium/standing.ts'
import { flannelPortClosed, rulesOutliveCilium } from '../cluster/firewall/checks.ts'
import { backendOf } from '../cluster/flannel/network.ts'
import { namespacedName } from '../cluster/pods/namespaced-name.ts'
import { isOfServiceLb } from '../cluster/pods/turns.ts'
import { changesWithout, ruleName } from '../cluster/policies/cilium-rules.ts'
import type { PolicyDifference } from '../cluster/policies/compare.ts'
import { compareAll } from '../cluster/policies/differences.ts'
import { ciliumOf } from '../cluster/policies/enforcers.ts'
import { inFlannelRanges } from '../cluster/policies/node-addresses.ts'
import { isOn } from '../cluster/values/paths.ts'
import type { Finding } from '../engine/model.ts'
import { isInCidr } from '../model/facts/cidr.ts'
import type { Facts, FamilyName } from '../model/facts/facts.ts'
import type { Rule } from '../model/rules/rule.ts'
import { about, firstFew, harmTo, namesOf, orFine, readAgain } from '../model/steps/finding.ts'
import { featuresLost } from '../moves/stages/installed-values.ts'

const check = about('without-cilium', 'nothing of yours ends with Cilium')

function ownPoliciesEnd({ kube }: Facts): Finding[] {
  const { policies, rules = [] } = kube.cilium
  if (policies === undefined) return [check.unsure("the saved facts lack Cilium's own policies", readAgain)]
  return [...new Set(rules.map(ruleName))].map((name) =>
    check.harms(
      namesOf('cilium-policy-ends', [name]),
      `Cilium's policy ${name} stays as an object, but nothing will enforce it: ${changesWithout(kube, name)}`,
      'write a NetworkPolicy for each one that you need, and then delete it',
    ),
  )
}

export const differencesOnFlannel = (facts: Facts): PolicyDifference[] =>
  compareAll(inFlannelRanges(facts), ciliumOf(facts)).differences

/** The comparison is that of a move, so what would close there opens here. */
export const policiesDiffer = (differences: readonly PolicyDifference[]): Finding[] =>
  differences.map(({ policy, effect, connections }) =>
    check.harms(
      [`policy-${effect === 'closes' ? 'opens' : 'closes'}:${policy}`],
      `kube-router reads ${policy} differently, and will ${effect === 'closes' ? 'allow' : 'refuse'} these connections: ${firstFew(connections)}`,
      'write the policy so that both read it alike: docs/policies.md#differences',
    ),
  )

/** @param comesBack a former load balancer is switched on again */
export function addressesEnd({ balancers, kube }: Facts, comesBack = false): Finding[] {
  if (balancers === undefined || balancers.pools.length === 0) return []
  const hasOther = comesBack || kube.pods.some(isOfServiceLb) || balancers.metalLb?.speaker.isOff === false
  const names = balancers.services
    .filter((one) => one.addresses.length > 0 && (one.class === null ? !hasOther : one.class.startsWith('io.cilium/')))
    .map(namespacedName)
  return harmTo(
    check,
    'address-ends',
    names,
    "these Services have their addresses from Cilium's pools, and nothing will answer there",
    'give them another load balancer first: MetalLB with the same addresses, or ServiceLB',
  )
}

/** An address of `externalIPs` that no node has answers only while Cilium announces it. */
function announcementsEnd(facts: Facts): Finding[] {
  const { balancers, kube, nodes } = facts
  if (!isOn(installedValues(facts), 'l2announcements.enabled') || !balancers?.policies.length) return []
  const own = Object.values(nodes).flatMap(({ network }) => network.links.flatMap(({ addresses }) => addresses))
  const isAnnounced = (address: string) =>
    own.some((network) => isInCidr(address, network)) && !own.some((network) => network.startsWith(`${address}/`))
  const names = kube.services.filter(({ externalIps = [] }) => externalIps.some(isAnnounced)).map(namespacedName)
  return harmTo(
    check,
    'address-ends',
    names,
    "no node has the externalIPs of these Services, and without Cilium's announcements nothing will answer there",
    'give these addresses to a node or to another load balancer first',
  )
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

/** These have checks of their own here. */
const judgedApart = ['encryption', 'l2announcements', 'hostFirewall']

const featuresEnd = (facts: Facts): Finding[] =>
  featuresLost(installedValues(facts), {})
    .filter(({ feature }) => !judgedApart.includes(feature))
    .map(({ feature, effect }) =>
      check.harms(
        namesOf('value-dropped', [`${feature}.enabled`]),
        `Cilium runs with ${feature}.enabled. Without Cilium, ${effect}`,
        'replace that feature first, and switch it off',
      ),
    )

/** What Cilium does for the cluster, and flannel can't. */
export const functionsEnd = (facts: Facts): Finding[] => [
  ...announcementsEnd(facts),
  ...encryptionEnds(facts),
  ...featuresEnd(facts),
]

export const withoutCiliumReads: readonly FamilyName[] = [
  'kube',
  'installation',
  'balancers',
  'unit',
  'k3s',
  'host',
  'network',
  'netfilter',
  'firewall',
]

export const nothingEndsWithCilium = (facts: Facts): Finding[] =>
  facts.kube.cilium.chart === null && facts.kube.cilium.config === null
    ? []
    : orFine(
        [
          ...ownPoliciesEnd(facts),
          ...policiesDiffer(differencesOnFlannel(facts)),
          ...addressesEnd(facts),
          ...functionsEnd(facts),
          ...flannelPortClosed(facts, installedValues(facts)),
          ...rulesOutliveCilium(facts),
        ],
        check,
        'no policy, address or encryption depends on it',
      )

export const nothingNeedsCilium: Rule = {
  checks: [check],
  accepts: {
    'cilium-policy-ends:NAMESPACE/NAME':
      "nothing enforces this policy of Cilium's own kinds. A clusterwide policy has no namespace",
    'policy-opens:NAMESPACE/NAME': 'that NetworkPolicy allows more on flannel',
    'policy-closes:NAMESPACE/NAME': 'that NetworkPolicy allows less on flannel',
    'address-ends:NAMESPACE/SERVICE': 'that Service loses an address that Cilium announces',
    'encryption-ends': "Cilium's encryption ends",
    'value-dropped:KEY': 'this feature of Cilium ends',
    'firewall-rule:RULE': "this rule of a host's firewall stops working, or begins to drop pods' packets",
  },
  about: ['removes-cilium'],
  step: 'cilium-removable',
  reads: withoutCiliumReads,
  find: nothingEndsWithCilium,
  reason:
    'A runbook that replaces Cilium by flannel has no former state to restore. So all ends that only Cilium does.',
  remedy: 'Replace each such policy, address or feature first.',
  restsOn: { source: 'kube-router v2.12.1, pkg/controllers/netpol/policy.go' },
  examples: [{ in: 'to-flannel', fires: { 'kube.cilium.config.enable-wireguard': 'true' }, remedy: 'undo' }],
}
