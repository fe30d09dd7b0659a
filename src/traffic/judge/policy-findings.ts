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
import { isBroken, type Judged, ofSort } from './judge.ts'
import { allowDns } from './known-causes.ts'
import { halfOpenPairs } from './pair-findings.ts'
import { pathsText } from './path-text.ts'
import { ifAny, intendedFindings } from './wording.ts'

const policiesEnforced = about('policies-enforced', 'NetworkPolicies are enforced')

export const allowedWork = about('pairs-allowed', 'connections that policies allow work')
export const dnsAnswers = about('dns', 'the cluster DNS answers pods of every namespace')
export const hostPorts = about('host-ports', 'host ports forward to their pods')
const denyingHolds = about('pairs-denied', 'connections that policies deny are blocked')

const isJudged = ({ verdict, result }: Judged): boolean => verdict !== 'as-planned' && result !== 'untried'

export function dnsFindings(asked: readonly Judged<'dns'>[]): Finding[] {
  const tried = asked.filter(isJudged)
  const byNamespace = Map.groupBy(tried, ({ from }) => from.split('/')[0] ?? '')
  const findings = [...byNamespace].flatMap(([namespace, pods]) =>
    ifAny(
      pods.filter(({ result, allowed, verdict }) => result === 'silent' && !allowed && verdict !== 'broken'),
      (some) =>
        dnsAnswers.warns(
          `${some.length} of ${pods.length} tested pods in ${namespace} got no DNS answer: ${firstFew(some.map(({ from, outcomes }) => `${from} (${outcomes.at(-1)})`))}. Egress policies in ${namespace} deny DNS`,
          allowDns(namespace),
        ),
    ),
  )
  if (asked.length === 0)
    return [dnsAnswers.unsure('DNS was not tested, because the cluster has no pod that could ask it')]
  if (tried.length === 0 || tried.some(({ result }) => result === 'silent')) return findings
  return [
    dnsAnswers.fine(`${tried.length} pods in ${byNamespace.size} namespaces sent a DNS query, and all got an answer`),
  ]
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

/** Host ports must answer from another node if their pods answer there by their own address. */
export function hostPortFindings(all: readonly Judged<'host-port'>[]): Finding[] {
  const tried = all.filter(isJudged)
  const unknown = tried.filter(
    ({ verdict, allowed, should }) => verdict === 'unknown' && allowed && should === 'unknown',
  )
  if (unknown.length > 0)
    return [
      hostPorts.unsure(
        `these host ports cannot be judged, because their pods do not answer either: ${pathsText(unknown)}`,
      ),
    ]
  const answering = tried.filter(({ result }) => result === 'answers')
  return ifAny(tried.some(isBroken) ? [] : answering, ({ length }) =>
    hostPorts.fine(`${length} of ${tried.length} host ports were tested from another node: all answer`),
  )
}

/**
 * The pairs that must connect exactly if NetworkPolicies allow them.
 * @param all those of DNS and host ports too, whose intended losses it names
 */
export function policyFindings(all: readonly Judged<'policy' | 'dns' | 'host-port'>[]): Finding[] {
  const pairs = ofSort(all, 'policy')
  const { answer: allowed = [], 'stay closed': denied = [] } = Object.groupBy(
    pairs.filter(isJudged),
    (one) => one.should,
  )
  const ifAllHold = (some: readonly Judged[]) => (some.every(({ verdict }) => verdict === 'as-expected') ? some : [])
  return [
    ...intendedFindings(allowedWork, all),
    ...ifAny(ifAllHold(denied), ({ length }) =>
      denyingHolds.fine(`${length} denied connections were tested, and all are blocked`),
    ),
    ...ifAny(ifAllHold(allowed), ({ length }) =>
      allowedWork.fine(`${length} allowed connections were tested, and all work`),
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
