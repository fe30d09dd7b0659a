/** The findings about the paths of which the cluster's own objects say whether they must answer. Pure. */
import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import { kubeRouter } from '../policies/enforcers.ts'
import { pairAllowed } from '../probes/pair-policies.ts'
import { pair, pairText } from '../probes/pairs.ts'
import { isDns, mayBeSource } from '../probes/representatives.ts'
import { about, firstFew } from '../steps/finding.ts'
import { isBroken, type Judged, judge, ofSort } from './judge.ts'
import { halfOpenPairs } from './pair-findings.ts'
import type { Cause } from './way-findings.ts'
import { ifAny, intendedFindings, orAccept } from './wording.ts'

const allowedWork = about('pairs-allowed', 'connections that policies allow work')

const isJudged = ({ verdict, result }: Judged): boolean => verdict !== 'as-planned' && result !== 'untried'

/** Whether the cluster's DNS answers pods of every namespace. */
export function dnsAnswered(asked: readonly Judged<'dns'>[]): Finding[] {
  const check = about('dns', 'the cluster DNS answers pods of every namespace')
  if (asked.length === 0) return [check.unknown('not tested: there is no running pod, or no kube-dns Service')]
  const tried = asked.filter(isJudged)
  const byNamespace = Map.groupBy(tried, ({ from }) => from.split('/')[0] ?? '')
  const groups = [...byNamespace].flatMap(([namespace, pods]) => {
    const byCause = Map.groupBy(
      pods.filter(({ result }) => result === 'silent'),
      (one) => (one.allowed ? 'no-policy' : isBroken(one) ? 'newly-denied' : 'denied'),
    )
    return [...byCause].map(([cause, unanswered]) => ({ namespace, pods, cause, unanswered }))
  })
  const findings = groups.map(({ namespace, pods, cause, unanswered }) => {
    const which = firstFew(unanswered.map(({ from, outcomes }) => `${from} (${outcomes.at(-1)})`))
    const detail = `${unanswered.length} of ${pods.length} tested pods in ${namespace} got no DNS answer: ${which}`
    if (cause === 'no-policy') {
      return check.blocks(
        `${detail}. No policy denies DNS`,
        `see whether all pods fail or only those on one node, and what is dropped there: run cilium-dbg monitor --type drop in that node's Cilium pod. ${orAccept(unanswered)}`,
      )
    }
    const isLost = cause === 'newly-denied'
    const denied = `${detail}. Egress policies in ${namespace} deny DNS${isLost ? ' under Cilium, and allowed it under kube-router' : ''}`
    const fix = `unless this is intended, allow UDP and TCP port 53 to the namespace kube-system in an egress policy of ${namespace}`
    return isLost ? check.blocks(denied, `${fix}. ${orAccept(unanswered)}`) : check.warns(denied, fix)
  })
  if (findings.length > 0 || tried.length === 0) return findings
  return [check.fine(`${tried.length} pods in ${byNamespace.size} namespaces sent a DNS query, and all got an answer`)]
}

/** The same on flannel, where there is no record, from the pairs that were just tried. */
export function dnsReached(facts: Facts): Finding[] {
  const check = about('dns', 'the cluster DNS answers')
  const service = facts.kube.services.find(isDns)
  if (service === undefined) return [check.fine('this cluster has no kube-dns')]
  // A pod that does not run yet is worth a wait. One that does not exist is not.
  const mayAsk = (pod: KubePod) => mayBeSource(pod, facts) && podsBehind([pod], service).length === 0
  if (!facts.kube.pods.some(mayAsk))
    return [check.unsure('DNS was not tested, because the cluster has no pod that could ask it')]
  const dns = (facts.reachability ?? [])
    .filter(({ to }) => to.startsWith('dns:'))
    .map(({ from, to, port, outcome }) => {
      const allowed = pairAllowed(facts, { from, to, port }, kubeRouter) ?? true
      const ends = { fromNode: '', toNode: null }
      return { ...pair(from, to, port, 'dns'), ...ends, allowed, allowedBefore: allowed, outcomes: [outcome] }
    })
  const probed = { dns, policies: [], otherPolicies: 0, hostPorts: [], direct: {}, large: [] }
  const judged = judge({ ...facts, reachability: null }, { ...facts, probed }, ['probed'])
  return [...intendedFindings(allowedWork, judged), ...dnsAnswered(ofSort(judged, 'dns'))]
}

/** Host ports must answer from another node if their pods answer there by their own address. */
export function hostPortsLead(
  all: readonly Judged<'host-port'>[],
  explain: (dead: Judged<'host-port'>) => Cause | null,
): Finding[] {
  const check = about('host-ports', 'host ports forward to their pods')
  const hostPorts = all.filter(isJudged)
  if (hostPorts.length === 0) return [check.fine('there is no host port that another node could test')]
  const [answering, dead] = [hostPorts.filter(({ should }) => should === 'answer'), hostPorts.filter(isBroken)]
  const shown = (list: typeof hostPorts) =>
    firstFew(list.map((one) => `${one.toNode}:${one.port} of ${one.pod} (${one.outcomes.at(-1)} from ${one.fromNode})`))
  if (dead.length > 0) {
    const cause = dead.map(explain).find((one) => one !== null)
    return [
      check.blocks(
        `${dead.length} of ${answering.length} host ports do not answer, although their pods do: ${shown(dead)}. ${cause?.says ?? 'The cause is not known'}`,
        cause?.fix ?? "on the port's node, look at its rules: iptables -t nat -S CNI-HOSTPORT-DNAT",
      ),
    ]
  }
  const unknown = hostPorts.filter(({ verdict, allowed }) => verdict === 'unknown' && allowed)
  if (unknown.length > 0) {
    const detail = `${unknown.length} of ${hostPorts.length} host ports cannot be judged, because their pods do not answer either: ${shown(unknown)}`
    return [check.unknown(detail)]
  }
  return [check.fine(`${answering.length} of ${hostPorts.length} host ports were tested from another node: all answer`)]
}

/**
 * Whether pairs connect exactly if NetworkPolicies allow them.
 * @param all those of DNS and host ports too, whose intended losses it names
 * @param ifOpened level of denied pairs that connect
 */
export function policiesEnforced(all: readonly Judged[], ifOpened: 'blocks' | 'warns' = 'blocks'): Finding[] {
  const pairs = ofSort(all, 'policy')
  const { answer: allowed = [], 'stay closed': denied = [] } = Object.groupBy(
    pairs.filter(isJudged),
    (one) => one.should,
  )
  return [
    ...intendedFindings(allowedWork, all),
    deniedPairs(denied.filter(isBroken), denied.length, ifOpened),
    allowedPairs(allowed.filter(isBroken), allowed.length),
    ...ifAny(
      pairs.filter(({ edit }) => edit?.reason === 'policy-unknown'),
      (some) =>
        about('policies-enforced', 'NetworkPolicies are enforced').unsure(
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

function deniedPairs(open: readonly Judged[], denied: number, ifOpened: 'blocks' | 'warns'): Finding {
  const here = about('pairs-denied', 'connections that policies deny are blocked')
  if (denied === 0) return here.fine('no policy denies any of the tested connections')
  if (open.length === 0) return here.fine(`${denied} denied connections were tested, and all are blocked`)
  return here[ifOpened](
    `${open.length} of ${denied} denied connections work, so policies are not enforced there: ${firstFew(open.map(pairText))}`,
    "run cilium-dbg endpoint list in the Cilium pod of the destination's node, and look at enable-policy in the ConfigMap cilium-config. If both show that policies are enforced, see docs/policies.md#old-entries",
  )
}

function allowedPairs(shut: readonly Judged<'policy'>[], allowed: number): Finding {
  if (shut.length === 0) return allowedWork.fine(`${allowed} allowed connections were tested, and all work`)
  const which = firstFew(shut.map((one) => `${pairText(one)} (${one.outcomes.at(-1)})`))
  return allowedWork.blocks(
    `${shut.length} of ${allowed} allowed connections failed in ${shut[0]?.outcomes.length} attempts: ${which}`,
    `see what is dropped: run cilium-dbg monitor --type drop in the Cilium pod of the destination's node. If all pods on a node fail, look at its tunnel: ip -s link show cilium_vxlan. ${orAccept(shut)}`,
  )
}
