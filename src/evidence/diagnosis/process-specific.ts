import { destinationText, isPod } from '../../traffic/probes/pairs.ts'
import type { Evidence, PodNetwork } from '../baseline/evidence.ts'
import { workloadOfPod } from '../baseline/observed/failures.ts'
import { type Advice, type Detail, type Found, notFound, type Point, point, type Rule } from './diagnosis.ts'
import { policiesSelecting } from './policy-tests.ts'
import { rejectCounters } from './reject-counters.ts'
import {
  beganMs,
  expectedPairs,
  failureRate,
  isByAddress,
  isInCluster,
  isIntermittent,
  isSelected,
  shareText,
  tally,
  type WatchedPair,
} from './watched-pairs.ts'

const fewestFailures = 3

/** A pod whose connections fail, and what to compare it with. */
type Suspect = ReturnType<typeof suspects>[number]

const staysInside = ({ series }: WatchedPair) => series.trace?.place === 'client'

/** Packets that were lost on a node, or beyond it, had left the pod. */
const mayBeOfPod = (pair: WatchedPair) => (pair.series.trace ? staysInside(pair) : isIntermittent(pair))

const targetOf = ({ series }: WatchedPair) => destinationText(series)

/** External targets fail for reasons of their own. They count only if another pod on the node tries the same one. */
function comparable(pairs: readonly WatchedPair[]): WatchedPair[] {
  const sources = Map.groupBy(pairs, (pair) => `${pair.series.fromNode} ${targetOf(pair)}`)
  const isTriedByOthers = (pair: WatchedPair) =>
    sources.get(`${pair.series.fromNode} ${targetOf(pair)}`)?.some(({ series }) => series.from !== pair.series.from)
  return pairs.filter((pair) => isInCluster(pair) || isTriedByOthers(pair))
}

function suspects(evidence: Evidence) {
  const pairs = comparable(expectedPairs(evidence).filter(isByAddress))
  const sources = [...new Set(pairs.map(({ series }) => series.from))].filter(isPod)
  return sources.flatMap((pod) => {
    const own = pairs.filter(({ series }) => series.from === pod)
    const node = own[0]?.series.fromNode
    if (node === undefined || tally(own.filter(mayBeOfPod)).failed < fewestFailures) return []
    const failing = new Set(own.filter(mayBeOfPod).map(targetOf))
    const neighbours = pairs.filter(
      ({ series }) => series.fromNode === node && isPod(series.from) && series.from !== pod,
    )
    const toSameTargets = neighbours.filter((pair) => failing.has(targetOf(pair)))
    return {
      pod,
      node,
      /** From the pod. */
      own,
      /** From other pods on the node: to the same targets, or to others if nothing else tried those. */
      others: toSameTargets.length > 0 ? toSameTargets : neighbours,
      sameTargets: toSameTargets.length > 0,
      fromNode: pairs.filter(({ series }) => series.from === `node:${node}`),
      network: evidence.podNetworks.find((one) => `${one.namespace}/${one.pod}` === pod),
    }
  })
}

/** They fail at most a tenth as often. Not "never", because a pod that has just started may miss a few attempts. */
const failLess = (others: readonly WatchedPair[], own: readonly WatchedPair[]): boolean | undefined => {
  const [theirs, its] = [tally(others), tally(own)]
  if (theirs.tried < 10) return undefined
  return theirs.failed * its.tried * 10 <= its.failed * theirs.tried
}

function policyPoint({ pod, own }: Suspect, evidence: Evidence): Point {
  const claim = 'no NetworkPolicy rejects these connections'
  const failing = own.filter(isIntermittent)
  const failures = tally(failing).failed
  if (tally(failing.filter(isSelected)).failed === 0)
    return point(claim, true, `no policy selects the source or destination of the ${failures} failures`)
  const rejects = rejectCounters(evidence, failing)
  if (rejects.sampled.length === 0) return point(claim, undefined, rejects.problems[0] ?? 'REJECT counters not sampled')
  return point(
    claim,
    !rejects.rise && rejects.gaps === 0,
    `${rejects.packets} more packets rejected than usual, with ${failures} failures; ${policiesSelecting(evidence, pod).length} policies select the pod`,
  )
}

function differences({ network, pod }: Suspect, { podNetworks }: Evidence): Detail[] {
  if (network === undefined) return []
  const shown = [network, ...podNetworks.filter((one) => one.node === network.node && one !== network).slice(0, 2)]
  const row = (what: string, of: (one: PodNetwork) => string) => [what, ...shown.map(of)]
  const list = (texts: readonly string[]) => texts.slice(0, 8).join(' ') || 'none'
  return [
    {
      title: `${pod} compared with other pods on its node`,
      head: ['', ...shown.map((one) => `${one.namespace}/${one.pod}`)],
      rows: [
        row('TCP sockets (listening)', ({ sockets }) => `${sockets.tcp} (${sockets.tcpListening})`),
        row('UDP sockets', ({ sockets }) => String(sockets.udp)),
        row('TIME_WAIT', ({ sockets }) => String(sockets.timeWait)),
        row('multicast groups', (one) => list(one.multicastGroups)),
        row('policy routing rules', (one) => list(one.foreignRules)),
        row('netfilter tables', (one) => list(one.netfilterTables)),
        row('routes found', ({ routes }) => list(routes.map(({ unicast, asked }) => `${unicast}/${asked}`))),
        row('neighbours (ARP)', ({ neighbours }) => list([...new Set(neighbours.map(({ state }) => state))])),
      ],
    },
  ]
}

function adviceFor(pod: string): Advice[] {
  const [namespace, name] = pod.split('/')
  return [
    {
      text: "Find the container that changes the pod's network. It has the capability NET_ADMIN, as a VPN's client does.",
      command: `kubectl -n ${namespace} exec ${name} -- sh -c 'ip link; ip rule; ip route show table all'`,
    },
    {
      text: `If there is none, restart ${pod}, which gives it a fresh network namespace. If it works at first and then fails more and more, switch off its multicast discovery (mDNS, SSDP) and its helper programs, one at a time.`,
    },
    {
      text: 'As a workaround, take the pod out of its network namespace: hostNetwork: true with dnsPolicy: ClusterFirstWithHostNet.',
      warning:
        "the pod's ports then open on the node, and no NetworkPolicy selects the pod, under kube-router or Cilium",
    },
  ]
}

type Signs = Pick<Found, 'what' | 'confidence' | 'points'>

/** Where the node has not seen what became of the packets, its other pods are the control. */
function byControl(suspect: Suspect, evidence: Evidence): Signs | null {
  const { pod, node, own, others, fromNode, sameTargets } = suspect
  const failing = own.filter(mayBeOfPod)
  const targets = new Set(failing.map(targetOf))
  const policy = policyPoint(suspect, evidence)
  // If only one target fails, or few of many, the target is the cause and not the pod.
  const isPodAtFault = targets.size > 1 && failing.length * 3 >= own.length * 2
  if (!failLess(others, failing) || policy.holds === 'false' || !isPodAtFault) return null
  const points = [
    point(
      'connections from this pod fail, to more than one target',
      true,
      `${shareText(tally(failing))}, ${targets.size} targets`,
    ),
    point(
      sameTargets ? 'another pod on the node reaches the same targets' : 'other pods on the node reach their targets',
      true,
      `${shareText(tally(others))} failed`,
    ),
    point('the node itself reaches its targets', failLess(fromNode, failing), `${shareText(tally(fromNode))} failed`),
    policy,
  ]
  return {
    what: `Connections from ${pod} fail at times, while other pods on ${node} connect. Unless a policy is the cause, a process in the pod disturbs the pod's own network namespace, and with it every process there.`,
    // As long as policies are not ruled out, it may be a reject gap: that looks the same.
    confidence: policy.holds === 'unknown' ? 'possible' : 'likely',
    points,
  }
}

const byTrace = ({ pod, node, own }: Suspect): Signs => ({
  what: `The packets of ${pod} never reach ${node}, so neither a policy nor the CNI stops them. A route, a routing rule or a firewall rule inside the pod does, or its interface is down.`,
  confidence: 'certain',
  points: [point('the packets do not leave the pod', true, `${shareText(tally(own.filter(staysInside)))} failed`)],
})

function judgeOne(suspect: Suspect, evidence: Evidence): Found | [] {
  const { pod, node, own, others } = suspect
  const failing = own.filter(mayBeOfPod)
  const signs = own.some(staysInside) ? byTrace(suspect) : byControl(suspect, evidence)
  if (signs === null) return []
  return {
    ...signs,
    title: "something in one pod's own network namespace breaks its connections",
    where: [pod, `node ${node}`],
    sinceMs: beganMs(failing, evidence),
    figures: [
      failureRate(`failed attempts from ${pod}`, failing),
      failureRate('failed attempts from other pods on the node', others),
    ],
    details: differences(suspect, evidence),
    disproof: 'a fresh pod on the same node fails to reach the same targets at the same time',
    advice: adviceFor(pod),
    source: 'Home Assistant networking: root cause analysis (field report, 2026-02-15)',
  }
}

/** A process in a pod breaks connections for its whole network namespace. */
export const processSpecific: Rule = {
  id: 'process-specific',
  move: 'keeps-it',
  explains: ({ client, trace }, { where }, { facts }) =>
    trace === null ? client === workloadOfPod(facts, where[0] ?? '') : trace.place === 'client',
  judge(evidence) {
    const found = suspects(evidence)
    const notRead = found.filter(({ network }) => network === undefined).map(({ pod }) => pod)
    const [diagnosis] = found
      .flatMap((suspect) => judgeOne(suspect, evidence))
      .toSorted((a, b) => b.figures[0].value - a.figures[0].value)
    return diagnosis ? { diagnosis, notMeasured: notRead.map((pod) => `the network namespace of ${pod}`) } : notFound
  },
}
