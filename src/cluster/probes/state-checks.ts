import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import { kubeRouter } from '../policies/enforcers.ts'
import { about, firstFew } from '../steps/finding.ts'
import { isConclusive } from './attempts.ts'
import { halfOpenPairs } from './connectivity.ts'
import type { ProbedState } from './facts.ts'
import { orAccept } from './intended.ts'
import { pairAllowed } from './pair-policies.ts'
import { pairText } from './pairs.ts'
import { connects, type LargePath, type Tried } from './probe-state.ts'
import { isDns } from './representatives.ts'
import type { Cause } from './traffic-paths-kept.ts'

/** With the name by which it can be accepted, where the caller knows it. */
type Named<Pair> = Pair & { name?: string }

function withNames(fix: string, failing: readonly Named<unknown>[]): string {
  const named = failing.flatMap(({ name }) => (name === undefined ? [] : { name }))
  return named.length === 0 ? fix : `${fix}. ${orAccept(named)}`
}

/**
 * Whether the cluster's DNS answers pods of every namespace.
 * @param allowedBefore those of these pods that were there before the migration, and allowed to ask. null: unknown.
 */
export function dnsAnswered(
  tried: readonly Named<Pick<Tried, 'from' | 'outcomes' | 'allowed'>>[],
  allowedBefore: ReadonlySet<string> | null,
): Finding[] {
  const check = about('dns', 'the cluster DNS answers pods of every namespace')
  if (tried.length === 0) return [check.unknown('not tested: there is no running pod, or no kube-dns Service')]
  const byNamespace = Map.groupBy(tried, ({ from }) => from.split('/')[0] ?? '')
  const groups = [...byNamespace].flatMap(([namespace, pods]) => {
    const byCause = Map.groupBy(
      pods.filter((one) => !connects(one)),
      ({ from, allowed }) => (allowed ? 'no-policy' : allowedBefore?.has(from) ? 'newly-denied' : 'denied'),
    )
    return [...byCause].map(([cause, unanswered]) => ({ namespace, pods, cause, unanswered }))
  })
  const findings = groups.map(({ namespace, pods, cause, unanswered }) => {
    const which = firstFew(unanswered.map(({ from, outcomes }) => `${from} (${outcomes.at(-1)})`))
    const detail = `${unanswered.length} of ${pods.length} tested pods in ${namespace} got no DNS answer: ${which}`
    if (cause === 'no-policy') {
      return check.blocks(
        `${detail}. No policy denies DNS`,
        withNames(
          "see whether all pods fail or only those on one node, and what is dropped there: run cilium-dbg monitor --type drop in that node's Cilium pod",
          unanswered,
        ),
      )
    }
    const isLost = cause === 'newly-denied'
    const denied = `${detail}. Egress policies in ${namespace} deny DNS${isLost ? ' under Cilium, and allowed it under kube-router' : ''}`
    const fix = `unless this is intended, allow UDP and TCP port 53 to the namespace kube-system in an egress policy of ${namespace}`
    return isLost ? check.blocks(denied, withNames(fix, unanswered)) : check.warns(denied, fix)
  })
  if (findings.length > 0) return findings
  return [check.fine(`${tried.length} pods in ${byNamespace.size} namespaces sent a DNS query, and all got an answer`)]
}

/** The same on flannel, from the recorded reachability. */
export function dnsReached(facts: Facts): Finding[] {
  if (!facts.kube.services.some(isDns))
    return [about('dns', 'the cluster DNS answers').fine('this cluster has no kube-dns')]
  const asked = (facts.reachability ?? []).filter(({ to }) => to.startsWith('dns:'))
  const tried = asked.map((one) => ({
    from: one.from,
    allowed: pairAllowed(facts, one, kubeRouter) ?? true,
    outcomes: [one.outcome],
  }))
  return dnsAnswered(tried, null)
}

/** Host ports must answer from another node if their pods answer there by their own address. */
export function hostPortsLead(
  { hostPorts, direct }: Pick<ProbedState, 'hostPorts' | 'direct'>,
  explain: (dead: ProbedState['hostPorts'][number]) => Cause | null,
): Finding[] {
  const check = about('host-ports', 'host ports forward to their pods')
  if (hostPorts.length === 0) return [check.fine('there is no host port that another node could test')]
  const answering = hostPorts.filter(({ direct: { id } }) => direct[id])
  const dead = answering.filter((one) => !connects(one))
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
  const unknown = hostPorts.filter(({ direct: { id }, allowed }) => !direct[id] && allowed)
  if (unknown.length > 0) {
    const detail = `${unknown.length} of ${hostPorts.length} host ports cannot be judged, because their pods do not answer either: ${shown(unknown)}`
    return [check.unknown(detail)]
  }
  return [check.fine(`${answering.length} of ${hostPorts.length} host ports were tested from another node: all answer`)]
}

/** Whether data larger than a packet arrives between pods on different nodes. If not, the pods' MTU is too large. */
export function largePacketsCross(paths: readonly LargePath[]): Finding[] {
  const check = about('large-packets', 'large packets arrive on other nodes')
  if (paths.length === 0) return [check.fine('there is only one node')]
  const passed = paths.filter(({ results }) => results.some(({ result }) => result === 'passed'))
  const stuck = paths.filter((path) => !passed.includes(path) && path.results.some(({ result }) => result === 'stuck'))
  const unknown = paths.filter((path) => !passed.includes(path) && !stuck.includes(path))
  const shown = ({ fromNode, toNode, results }: LargePath) => {
    const [one] = results.filter(({ result }) => result === 'stuck')
    return one ? `${fromNode} -> ${toNode} (${pairText(one)})` : `${fromNode} -> ${toNode}`
  }
  const findings: Finding[] = []
  if (stuck.length > 0)
    findings.push(
      check.blocks(
        `in ${stuck.length} of ${paths.length} directions between nodes, connections open, but a transfer of 6000 bytes does not arrive: ${firstFew(stuck.map(shown))}`,
        "the pods' MTU is too large for the network between these nodes. With VXLAN, the pods' MTU must be 50 bytes less than that of the node's interface: set MTU in the values of Cilium's chart, and recreate the pods",
      ),
    )
  // Policies may leave no pair for a direction. The MTU is a property of a node, so other directions show it as well.
  const notKnown = unknown.every((path) => isCovered(path, passed)) ? check.unsure : check.unknown
  if (unknown.length > 0)
    findings.push(
      notKnown(
        `large packets were not tested in ${unknown.length} of ${paths.length} directions between nodes, because no connection there stays open for long enough: ${firstFew(unknown.map(shown))}`,
      ),
    )
  if (findings.length === 0)
    findings.push(check.fine(`6000 bytes of TCP arrived in all ${paths.length} directions between nodes`))
  return findings
}

/** Large packets left the one node and reached the other, in other directions. */
const isCovered = ({ fromNode, toNode }: LargePath, passed: readonly LargePath[]): boolean =>
  passed.some((other) => other.fromNode === fromNode) && passed.some((other) => other.toNode === toNode)

/**
 * Whether pairs connect exactly if NetworkPolicies allow them.
 * @param unjudged number of further pairs, which policies of Cilium's own kinds decide
 * @param ifOpened level of denied pairs that connect
 */
export function policiesEnforced(
  tried: readonly Named<Tried>[],
  unjudged: number,
  ifOpened: 'blocks' | 'warns' = 'blocks',
): Finding[] {
  const measured = tried.filter(({ outcomes }) => outcomes.every(isConclusive))
  const of = (allowed: boolean) => measured.filter((one) => one.allowed === allowed)
  // One attempt that got through is a leak, whatever the later ones did.
  const open = of(false).filter(({ outcomes }) => outcomes.includes('ok'))
  const shut = of(true).filter((one) => !connects(one))
  const narrower = of(false).filter((one) => one.allowedBefore && !connects(one))
  return [
    deniedPairs(open, of(false).length, ifOpened),
    allowedPairs(shut, of(true).length),
    ...(unjudged === 0
      ? []
      : [
          about('policies-enforced', 'NetworkPolicies are enforced').unsure(
            `${unjudged} connections were not checked, because a CiliumNetworkPolicy or CiliumClusterwideNetworkPolicy selects their pods`,
            'test these policies yourself',
          ),
        ]),
    ...halfOpenPairs(measured.filter(({ outcomes }) => outcomes.includes('half-open'))),
    ...(narrower.length === 0
      ? []
      : [
          about('policies-same', 'policies allow the same connections as under kube-router').warns(
            `${narrower.length} connections were allowed under kube-router and are denied under Cilium: ${firstFew(narrower.map(pairText))}`,
            'if an ipBlock is meant for pods or nodes, replace it by selectors, or by a CiliumNetworkPolicy with entities: docs/policies.md#ipblock',
          ),
        ]),
  ]
}

function deniedPairs(open: readonly Tried[], denied: number, ifOpened: 'blocks' | 'warns'): Finding {
  const here = about('pairs-denied', 'connections that policies deny are blocked')
  if (denied === 0) return here.fine('no policy denies any of the tested connections')
  if (open.length === 0) return here.fine(`${denied} denied connections were tested, and all are blocked`)
  return here[ifOpened](
    `${open.length} of ${denied} denied connections work, so policies are not enforced there: ${firstFew(open.map(pairText))}`,
    "run cilium-dbg endpoint list in the Cilium pod of the destination's node, and look at enable-policy in the ConfigMap cilium-config. If both show that policies are enforced, see docs/policies.md#old-entries",
  )
}

function allowedPairs(shut: readonly Named<Tried>[], allowed: number): Finding {
  const here = about('pairs-allowed', 'connections that policies allow work')
  if (shut.length === 0) return here.fine(`${allowed} allowed connections were tested, and all work`)
  const which = firstFew(shut.map((one) => `${pairText(one)} (${one.outcomes.at(-1)})`))
  return here.blocks(
    `${shut.length} of ${allowed} allowed connections failed in ${shut[0]?.outcomes.length} attempts: ${which}`,
    withNames(
      "see what is dropped: run cilium-dbg monitor --type drop in the Cilium pod of the destination's node. If all pods on a node fail, look at its tunnel: ip -s link show cilium_vxlan",
      shut,
    ),
  )
}
