/** The findings about the paths of which the cluster's own objects say whether they must answer. Pure. */
import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import { kubeRouter } from '../../cluster/policies/enforcers.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { pairAllowed } from '../probes/pair-policies.ts'
import { pair, pairText, podOf } from '../probes/pairs.ts'
import { isDns, mayBeSource } from '../probes/representatives.ts'
import type { Judged } from './judge.ts'
import { allowDns } from './known-causes.ts'
import { halfOpenPairs } from './pair-findings.ts'
import { ifAny } from './wording.ts'

const policiesEnforced = about('policies-enforced', 'NetworkPolicies are enforced')

export const dnsAnswers = about('dns', 'the cluster DNS answers pods of every namespace')
const denyingHolds = about('pairs-denied', 'connections that policies deny are blocked')

const isJudged = ({ verdict, result }: Judged): boolean => verdict !== 'as-planned' && result !== 'untried'

export function dnsFindings(asked: readonly Judged<'dns'>[]): Finding[] {
  if (asked.length === 0)
    return [dnsAnswers.unsure('DNS was not tested, because the cluster has no pod that could ask it')]
  return [...Map.groupBy(asked.filter(isJudged), ({ from }) => from.split('/')[0] ?? '')].flatMap(([namespace, pods]) =>
    ifAny(
      pods.filter(({ result, allowed, verdict }) => result === 'silent' && !allowed && verdict !== 'broken'),
      (some) =>
        dnsAnswers.warns(
          `${some.length} of ${pods.length} tested pods in ${namespace} got no DNS answer: ${firstFew(some.map(({ from, outcomes }) => `${from} (${outcomes.at(-1)})`))}. Egress policies in ${namespace} deny DNS`,
          allowDns(namespace),
        ),
    ),
  )
}

/** On flannel, nothing is probed by what policies allow. So without a record, the pairs that ask the DNS stand in for that. */
export function withDnsOfPairs(facts: Facts): Facts {
  const dns = (facts.reachability ?? [])
    .filter(({ to }) => to.startsWith('dns:'))
    .map(({ from, to, port, outcome }) => {
      const allowed = pairAllowed(facts, { from, to, port }, kubeRouter) ?? true
      const ends = { fromNode: podOf(facts, from)?.node ?? '', toNode: null }
      return { ...pair(from, to, port, 'dns'), ...ends, allowed, allowedBefore: allowed, outcomes: [outcome] }
    })
  return { ...facts, probed: { dns, policies: [], otherPolicies: 0, hostPorts: [], direct: {}, large: [] } }
}

/** A pod that does not run yet is worth a wait. One that does not exist is not. */
export function askerAwaited(facts: Facts): Finding[] {
  const service = facts.kube.services.find(isDns)
  if (service === undefined) return [dnsAnswers.fine('this cluster has no kube-dns')]
  const mayAsk = (pod: KubePod) => mayBeSource(pod, facts) && podsBehind([pod], service).length === 0
  return facts.kube.pods.some(mayAsk)
    ? [dnsAnswers.unknown('not tested: no pod runs yet that could ask it')]
    : dnsFindings([])
}

/** The pairs that must connect exactly if NetworkPolicies allow them. */
export function policyFindings(pairs: readonly Judged<'policy'>[]): Finding[] {
  const denied = pairs.filter((one) => isJudged(one) && one.should === 'stay closed')
  return [
    ...ifAny(denied.every(({ verdict }) => verdict === 'as-expected') ? denied : [], ({ length }) =>
      denyingHolds.fine(`${length} denied connections were tested, and all are blocked`),
    ),
    ...ifAny(
      pairs.filter(({ edit }) => edit?.reason === 'policy-unknown'),
      (some) =>
        policiesEnforced.unsure(
          `${some.length} connections were not checked, because a CiliumNetworkPolicy or CiliumClusterwideNetworkPolicy selects their pods`,
          'test these policies yourself',
        ),
    ),
    ...halfOpenPairs(denied.filter(({ outcomes }) => outcomes.includes('half-open'))),
    ...ifAny(
      denied.filter(({ allowedBefore, result }) => allowedBefore && result === 'silent'),
      (some) =>
        about('policies-same', 'policies allow the same connections as under kube-router').warns(
          `${some.length} connections were allowed under kube-router and are denied under Cilium: ${firstFew(some.map(pairText))}`,
          'if an ipBlock is meant for pods or nodes, replace it by selectors, or by a CiliumNetworkPolicy with entities: docs/policies.md#ipblock',
        ),
    ),
  ]
}
