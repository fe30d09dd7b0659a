import { shellFile } from '../../base/shell-file.ts'
import { manifestOf } from '../../cluster/policies/manifests.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { destinationText, socketText } from '../../traffic/probes/pairs.ts'
import { isWary } from '../../traffic/probes/spared.ts'
import type { Evidence, PodNetwork } from '../baseline/evidence.ts'
import { workloadOfPod } from '../baseline/observed/failures.ts'
import {
  type Advice,
  confidenceOf,
  type Detail,
  type Diagnosis,
  type Figure,
  notFound,
  type Point,
  point,
  type Rule,
} from './diagnosis.ts'
import { policiesSelecting } from './policy-tests.ts'
import { rejectCounters } from './reject-counters.ts'
import {
  beganMs,
  expectedPairs,
  failureRate,
  isByAddress,
  isInCluster,
  isIntermittent,
  isPod,
  isSelected,
  shareText,
  tally,
  type WatchedPair,
} from './watched-pairs.ts'

const fewestFailures = 3
/** From this share on, new connections may be dropped because the table is full. */
const conntrackFull = 0.75

/** A pod whose connections fail, and what to compare it with. */
interface Suspect {
  pod: string
  node: string
  /** From the pod. */
  own: readonly WatchedPair[]
  /** From other pods on the node: to the same targets, or to others if nothing else tried those. */
  others: readonly WatchedPair[]
  sameTargets: boolean
  fromNode: readonly WatchedPair[]
  network: PodNetwork | undefined
}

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

function suspects(evidence: Evidence): Suspect[] {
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
      own,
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

function netfilterPoint({ network }: Suspect): Point {
  const claim = 'the pod has no netfilter rules of its own'
  if (network === undefined) return point(claim, undefined, "the pod's network namespace was not read")
  const { netfilterTables } = network
  return point(claim, netfilterTables.length === 0, netfilterTables.length === 0 ? 'none' : netfilterTables.join(', '))
}

function conntrackPoint({ node }: Suspect, { signals }: Evidence): Point {
  const conntrack = signals[node]?.conntrack ?? null
  const claim = "the node's conntrack table has room"
  if (conntrack === null) return point(claim, undefined, 'not read')
  return point(claim, conntrack.count < conntrackFull * conntrack.max, `${conntrack.count} of ${conntrack.max}`)
}

function routePoint({ network }: Suspect): Point {
  const claim = 'the kernel always finds a route'
  const asked = network?.routes.reduce((sum, route) => sum + route.asked, 0) ?? 0
  if (network === undefined || asked === 0) return point(claim, undefined, 'no route was looked up')
  const unicast = network.routes.reduce((sum, route) => sum + route.unicast, 0)
  return point(claim, unicast === asked, `${unicast} of ${asked} look-ups`)
}

function neighbourPoint({ network }: Suspect): Point {
  const claim = 'neighbours answer (ARP)'
  if (network === undefined) return point(claim, undefined, "the pod's network namespace was not read")
  const failed = network.neighbours.filter(({ state }) => /FAILED|INCOMPLETE/.test(state))
  const states = [...new Set(network.neighbours.map(({ state }) => state))]
  return point(claim, failed.length === 0, states.length === 0 ? 'none needed' : states.join(', '))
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
      ],
    },
  ]
}

const tryTargets = shellFile(import.meta.url, './try-targets.sh')

const testPod = 'migrate-netdebug'

/** `diagnose` changes nothing on a node, so it does not create this namespace itself. */
const freshNotMeasured = ({ node }: Suspect): string =>
  `whether a fresh network namespace on ${node} reaches the same targets, because diagnose changes no node. To test that, use the pod ${testPod} from the advice`

function adviceFor({ pod, node, own }: Suspect, facts: Facts): Advice[] {
  const [namespace = 'default'] = pod.split('/')
  // The pod opens whole connections, for an hour.
  const targets = own
    .filter((one) => isIntermittent(one) && !isWary(facts, one.series))
    .map(({ series: { address, port } }) => socketText(address, port))
  const freshPod: Advice = {
    text: `Test it from a fresh pod on ${node}: apply this manifest. The pod connects to what ${pod} cannot reach, and logs each failure. If the test pod logs nothing while ${pod} fails, the cause is inside ${pod}. If the test pod fails too, the cause is the node or the targets. Undo: kubectl -n ${namespace} delete pod ${testPod}`,
    command: `kubectl -n ${namespace} logs -f ${testPod}`,
    manifest: manifestOf({
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: testPod, namespace },
      spec: {
        nodeName: node,
        restartPolicy: 'Never',
        activeDeadlineSeconds: 3600,
        containers: [
          {
            name: 'netdebug',
            image: 'busybox:1.37',
            command: ['sh', '-c', tryTargets, 'try-targets', ...new Set(targets)],
          },
        ],
      },
    }),
  }
  return [
    ...(targets.length === 0 ? [] : [freshPod]),
    {
      text: `Restart ${pod}, and watch it again. If the restarted pod (not the test pod) works at first and then fails more and more, its own process is the cause. Switch off the process's multicast discovery (mDNS, SSDP) and its helper programs, one at a time.`,
    },
    {
      text: 'As a workaround, take the pod out of its network namespace: hostNetwork: true with dnsPolicy: ClusterFirstWithHostNet.',
      warning:
        "the pod's ports then open on the node, and no NetworkPolicy selects the pod, under kube-router or Cilium",
    },
    { text: 'Do not expect Cilium to fix this: the same process will run in the new network namespace.' },
  ]
}

const counted = (what: string, list: readonly string[] | undefined): Figure[] =>
  list === undefined ? [] : [{ what, value: list.length, unit: 'count' }]

type Signs = Pick<Diagnosis, 'what' | 'confidence' | 'points' | 'advice'>

/** Where the node has not seen what became of the packets, the other causes are ruled out one by one. */
function byExclusion(suspect: Suspect, evidence: Evidence): Signs | null {
  const { own, others, fromNode, sameTargets } = suspect
  const failing = own.filter(mayBeOfPod)
  const targets = new Set(failing.map(targetOf))
  const policy = policyPoint(suspect, evidence)
  const othersFailLess = failLess(others, failing)
  // If only one target fails, or few of many, the target is the cause and not the pod.
  const isPodAtFault = targets.size > 1 && failing.length * 3 >= own.length * 2
  if (othersFailLess !== true || policy.holds === 'false' || !isPodAtFault) return null
  const points: Point[] = [
    point(
      'connections from this pod fail, to more than one target',
      true,
      `${shareText(tally(failing))}, ${targets.size} targets`,
    ),
    point(
      sameTargets ? 'another pod on the node reaches the same targets' : 'other pods on the node reach their targets',
      othersFailLess,
      `${shareText(tally(others))} failed`,
    ),
    point('the node itself reaches its targets', failLess(fromNode, failing), `${shareText(tally(fromNode))} failed`),
    policy,
    netfilterPoint(suspect),
    conntrackPoint(suspect, evidence),
    routePoint(suspect),
    neighbourPoint(suspect),
  ]
  const byPoints = confidenceOf(points, suspect.network !== undefined)
  if (byPoints === null) return null
  // As long as policies are not ruled out, it may be a reject gap: that looks the same.
  const confidence = policy.holds === 'unknown' ? 'possible' : byPoints
  const what = `Connections from ${suspect.pod} fail at times, while other pods on ${suspect.node} connect. The points below check the other causes one by one: policies, rules, conntrack, routes and ARP. If all other causes are ruled out, a process in the pod disturbs the pod's own network namespace, and with it every process there.`
  return { what, confidence, points, advice: adviceFor(suspect, evidence.facts) }
}

function byTrace({ pod, node, own }: Suspect): Signs {
  const [namespace, name] = pod.split('/')
  return {
    what: `The packets of ${pod} never reach ${node}, so neither a policy nor the CNI stops them. A route, a routing rule or a firewall rule inside the pod does, or its interface is down.`,
    confidence: 'certain',
    points: [point('the packets do not leave the pod', true, `${shareText(tally(own.filter(staysInside)))} failed`)],
    advice: [
      {
        text: "Find the container that changes the pod's network. It has the capability NET_ADMIN, as a VPN's client does. A new pod gets a fresh network namespace.",
        command: `kubectl -n ${namespace} exec ${name} -- sh -c 'ip link; ip rule; ip route show table all'`,
      },
    ],
  }
}

function judgeOne(suspect: Suspect, evidence: Evidence): Diagnosis | null {
  const { pod, node, own, others, network } = suspect
  const failing = own.filter(mayBeOfPod)
  const signs = own.some(staysInside) ? byTrace(suspect) : byExclusion(suspect, evidence)
  if (signs === null) return null
  return {
    ...signs,
    rule: 'process-specific',
    title: "something in one pod's own network namespace breaks its connections",
    where: [pod, `node ${node}`],
    sinceMs: beganMs(failing, evidence),
    figures: [
      failureRate(`failed attempts from ${pod}`, failing),
      failureRate('failed attempts from other pods on the node', others),
      ...counted('multicast groups that the pod joined', network?.multicastGroups),
      ...counted('policy routing rules added in the pod', network?.foreignRules),
    ],
    details: differences(suspect, evidence),
    disproof: 'a fresh pod on the same node fails to reach the same targets at the same time',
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
    const judged = found.flatMap((suspect) => {
      const diagnosis = judgeOne(suspect, evidence)
      return diagnosis === null ? [] : [{ suspect, diagnosis }]
    })
    const worst = judged.toSorted((a, b) => b.diagnosis.figures[0].value - a.diagnosis.figures[0].value)[0]
    if (worst === undefined) return notFound
    return {
      diagnosis: worst.diagnosis,
      notMeasured: [
        ...notRead.map((pod) => `the network namespace of ${pod}`),
        ...(worst.suspect.own.some(staysInside) ? [] : [freshNotMeasured(worst.suspect)]),
      ],
    }
  },
}
