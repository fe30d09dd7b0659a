/** Corrections that allow or forbid what their owner's policies no longer do. A correction does not follow an edit of its policy. Pure. */

import type { NodePolicy } from '../../access/kube/correction.ts'
import type { LabelSelector } from '../../access/kube/policy-spec.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, harmTo, withAccepted } from '../../model/steps/finding.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { doubtfulPeers } from './doubtful-peers.ts'
import { admissionGone } from './earlier-releases/admission.ts'
import { endsOf, type Port, portFinder } from './ends.ts'
import { ciliumOf } from './enforcers.ts'
import { inFlannelRanges } from './node-addresses.ts'
import {
  type Direction,
  directions,
  type End,
  evaluatorOf,
  type Flow,
  matches,
  type Policy,
  typesOf,
} from './verdict.ts'
import { podFor } from './waiting.ts'

/** Of those that a correction selects, and that policies can tell apart. A namespace's owner can make thousands. */
const mostPods = 20

const between = (own: End, peer: End, direction: Direction): Pick<Flow, 'from' | 'to'> =>
  direction === 'Ingress' ? { from: peer, to: own } : { from: own, to: peer }

/** A rule for all ports is tried at port 1. */
const portsOf = ({ toPorts }: Pick<NodePolicy['spec']['egress'][number], 'toPorts'>): Port[] =>
  (toPorts?.flatMap(({ ports }) => ports) ?? [{ port: '0', protocol: 'TCP' }]).flatMap(({ port, protocol }) =>
    /^\d+$/.test(port) ? { port: Number(port) || 1, protocol: protocol as Port['protocol'] } : [],
  )

const check = about('corrections-current', "the run's corrections still fit your policies")

/** When it is made, a correction allows only what kube-router allows without it. */
export function correctionsUpToDate(given: Facts): Finding[] {
  const [added, forNodes] = [given.kube.policies.filter((one) => one.isCorrection), given.kube.cilium.corrections ?? []]
  if (added.length + forNodes.length === 0) return []
  const facts = inFlannelRanges(given)
  const { kube } = facts
  const owners = { ...kube, policies: kube.policies.filter((one) => !one.isCorrection) }
  const cilium = ciliumOf(facts)
  const { forNodes: _, ...uncorrected } = cilium
  const [meant, plain, now] = [evaluatorOf(owners), evaluatorOf(owners, uncorrected), evaluatorOf(kube, cilium)]
  const [ends, portsAt] = [endsOf(facts, []), portFinder(facts).at]
  const isOpened = (flow: Flow) =>
    [meant, plain].every((judge) => judge.verdict(flow).allowed === false) && now.verdict(flow).allowed === true
  const selected = (namespace: string, selector: LabelSelector) => {
    const running = ends.Egress.filter((end) => end.kind === 'pod')
      .filter(({ pod }) => pod.namespace === namespace && matches(selector, pod.labels))
      .slice(0, mostPods)
    return running.length > 0
      ? running
      : podFor(facts, namespace, selector).map((pod) => ({ kind: 'pod', pod }) as const)
  }

  const ownOf = new Map(added.map((policy) => [policy, selected(policy.namespace, policy.spec.podSelector)]))
  const pods = ends.Egress.filter(({ kind }) => kind === 'pod')
  const places = new Map([...new Set([...pods, ...[...ownOf.values()].flat()])].map((end, place) => [end, place]))
  const doubtful = doubtfulPeers(kube, [...places.keys()], [meant, now])
  const opensPods = (policy: Policy) =>
    ownOf.get(policy)?.some((own) =>
      directions.some(
        (direction) =>
          typesOf(policy.spec).includes(direction) &&
          doubtful(places.get(own) ?? 0, direction).some((place) => {
            const peer = pods[place]
            // A pod that does not run may show an address that it has lost, and will get one of the range.
            if (peer?.kind !== 'pod' || peer.pod.phase !== 'Running') return false
            const pair = between(own, peer, direction)
            const flows = portsAt(pair.to, policy).map((port) => ({ ...pair, ...port }))
            return flows.some((flow) => now.admits(policy, direction, flow) && isOpened(flow))
          }),
      ),
    )

  // An entity also has nodes that the ranges never had. So a port counts only if the policies allow it for no node.
  const opensNodes = ({ namespace, spec }: NodePolicy) =>
    selected(namespace, spec.endpointSelector).some((own) =>
      directions.some((direction) => {
        const nodes = ends[direction].filter(
          (end) => end.kind === 'node' && (direction === 'Egress' || end.name !== own.pod.node),
        )
        return [...(direction === 'Ingress' ? spec.ingress : spec.egress)].flatMap(portsOf).some((port) => {
          const flows = nodes.map((node) => ({ ...between(own, node, direction), ...port }))
          return flows.every((flow) => meant.verdict(flow).allowed === false) && flows.some(isOpened)
        })
      }),
    )

  const names = [...added.filter(opensPods), ...forNodes.filter(opensNodes)].map(namespacedName)
  const isolatesAlone = (namespace: string, selector: LabelSelector, ways: readonly string[]) =>
    selected(namespace, selector).some(({ pod }) =>
      directions.some((way) => ways.includes(way) && meant.selecting(pod, way).length === 0),
    )
  const leftOver = [
    ...added.filter(({ namespace, spec }) => isolatesAlone(namespace, spec.podSelector, typesOf(spec))),
    ...forNodes.filter(({ namespace, spec }) =>
      isolatesAlone(
        namespace,
        spec.endpointSelector,
        directions.filter((way) => (way === 'Ingress' ? spec.ingress : spec.egress).length > 0),
      ),
    ),
  ].map(namespacedName)

  const these = 'these corrections, which the run has added,'
  const fix =
    'tighten or delete them, as you did your policies. To list them: kubectl get networkpolicies,ciliumnetworkpolicies -A -l cni-migrate.io/correction'
  return [
    ...harmTo(check, 'policy-opens', names, `${these} allow connections that your own policies now forbid`, fix),
    ...harmTo(check, 'policy-closes', leftOver, `${these} isolate pods that your own policies no longer isolate`, fix),
  ]
}

/** What `verify`, `policies` and `export` say about the corrections that a cluster has. */
export const correctionFindings = (facts: Facts, accepted: readonly string[]): Finding[] => [
  ...correctionsUpToDate(facts).map((one) => withAccepted(one, accepted)),
  ...admissionGone(facts.kube),
]

export const correctionsStillFit: Rule = {
  checks: [check],
  accepts: {
    'policy-opens:NAMESPACE/NAME': 'that correction allows pods or nodes that your own policies forbid',
    'policy-closes:NAMESPACE/NAME': 'that correction isolates a pod that none of your policies isolates',
  },
  about: ['switches-pods', 'ends-trial'],
  reads: ['kube', 'unit', 'k3s', 'host', 'network'],
  when: ({ effects }) => effects.has('ends-trial') && !effects.has('corrects-policies'),
  find: correctionsUpToDate,
  reason:
    'A correction does not follow an edit of its policy, so it [goes on allowing](../policies.md#change-a-corrected-policy) what you have closed since.',
  remedy: 'Tighten or delete the correction too.',
  restsOn: {
    seen: 'an egress policy was narrowed from `0.0.0.0/0` to one network, and its pod still reached other pods',
  },
  examples: [{ in: 'trial', fires: { 'kube.policies.*.isCorrection': true }, remedy: 'undo' }],
}
