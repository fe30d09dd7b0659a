/**
 * The differences from flannel that remain, each with the words by which the plan names it. Pure. docs/traffic.md and docs/reference/traffic.md list them.
 * Each covers no more than its cause explains: what it covers beyond that, nobody would notice.
 */
import { type Cell, isFromHost, isFromPod } from './cells.ts'
import type { Outcome, Recording } from './outcome.ts'

export interface Difference {
  cell: Cell
  before: Outcome
  after: Outcome
}

export interface Known {
  words: string
  /** Where the plan only points to docs/traffic.md: the beginning of the row there that says what changes. */
  row?: string
  /** What changes. */
  of: keyof Outcome
  covers(cell: Cell, before: Outcome, after: Outcome): boolean
}

const among = (value: string | undefined, ...values: readonly string[]) => values.includes(value ?? '')
const arrives = ({ fate }: Outcome) => among(fate, 'arrives', 'arrives after MTU discovery')
const isAtDoor = ({ to }: Cell) => among(to, 'NodePort', 'LoadBalancer', 'external IP', 'host port')
const isAtNodesPort = ({ to }: Cell) => among(to, 'NodePort', 'host port')
/** An address of a node, or of ServiceLB there. */
const isOfNode = (source = '') => source.endsWith(' node')
const isLargeRequest = ({ protocol, size, direction }: Cell) =>
  protocol === 'UDP' && size === "nodes' MTU" && direction === 'request'
const isLocalFromAfar = ({ from, traffic }: Cell) => from === 'pod on another node' && traffic === 'Local'

type Covers = Known['covers']
const closes = (words: string, covers: Covers): Known => ({
  words,
  of: 'fate',
  covers: (cell, before, after) =>
    arrives(before) && among(after.fate, 'lost', 'answer lost') && covers(cell, before, after),
})
const opens = (words: string, covers: Covers): Known => ({
  words,
  of: 'fate',
  covers: (cell, before, after) => before.fate === 'lost' && arrives(after) && covers(cell, before, after),
})

/** The node that an address belongs to. A client that is a node has one of them. */
function nodeOf(cell: Cell, source: string): string | undefined {
  if (source !== 'the client') return /(server's|other) node$/.exec(source)?.[0]
  return isFromHost(cell) ? nodeOfClient(cell) : undefined
}
const nodeOfClient = ({ from }: Cell): string =>
  among(from, 'pod on the same node', 'the pod itself', 'its node') ? "server's node" : 'other node'

/** The plan has one phrase for all of these, so each must be a change that the manual describes. */
const otherSource = (row: string, covers: (cell: Cell, before: string, after: string) => boolean): Known => ({
  words: 'pods see other source addresses',
  row,
  of: 'source',
  covers: (cell, before, after) =>
    !among(cell.to, 'node', 'outside') && covers(cell, before.source ?? '', after.source ?? ''),
})

// A client outside that was seen stays seen: that is what `Local` is for.
const otherSources: Known[] = [
  otherSource(
    'the source address of another node',
    (cell, before, after) => isOfNode(before) && nodeOf(cell, before) === nodeOf(cell, after),
  ),
  otherSource(
    'the source of a pod that calls itself',
    (cell, before, after) =>
      cell.from === 'the pod itself' && (isOfNode(before) || isAtDoor(cell)) && among(after, '169.254.42.1', 'fe80::1'),
  ),
  otherSource(
    'the source of a pod at an external address',
    (cell, _, after) => isFromPod(cell) && cell.from !== 'the pod itself' && isAtDoor(cell) && after === 'the client',
  ),
  otherSource(
    'the source of a pod at a `Local` NodePort of its own node',
    (cell, _, after) => isFromPod(cell) && isAtDoor(cell) && nodeOf(cell, after) === nodeOfClient(cell),
  ),
  // Its pod passes clients on, from either node.
  otherSource(
    'the source of a client of ServiceLB',
    (cell, before, after) =>
      cell.to === 'LoadBalancer' &&
      (isOfNode(before) || isFromPod(cell)) &&
      (isOfNode(after) || (after === 'the client' && cell.from !== 'the pod itself')),
  ),
]

const clientOutsideSeen = otherSource(
  'the source of a client outside',
  ({ from }, before, after) => from === 'outside' && isOfNode(before) && after === 'the client',
)

const policiesSeeOthers = 'may be refused or allowed differently from today, because policies will see another source'
const clusterIpsFromOutside = 'outside the cluster that reach ClusterIPs through a node'

const serviceLbLoses =
  'ServiceLB can lose large UDP packets on a node that runs no pod of a Service with externalTrafficPolicy: Local'

const always: Known[] = [
  ...otherSources,
  {
    words: 'accept larger packets',
    of: 'fate',
    covers: (_, before, after) => before.fate === 'arrives after MTU discovery' && after.fate === 'arrives',
  },
  closes('pods lose multicast, broadcast', ({ to }) => to === 'multicast'),
  closes(
    'and fragmented pings',
    ({ protocol, size }) => protocol === 'ICMP' && among(size, "nodes' MTU", 'fragmented'),
  ),
  closes(
    'denied connections and pings time out',
    // Through another node, a client outside has that node's address.
    ({ protocol, policy, via }) =>
      protocol === 'ICMP' && (policy.endsWith('forbids') || (policy === 'ingress allows' && via === 'other node')),
  ),
  {
    words: serviceLbLoses,
    of: 'fate',
    covers: (cell, before) => before.source === 'ServiceLB on the other node' && isLargeRequest(cell),
  },
  {
    words: 'cilium#48521',
    of: 'fate',
    covers: ({ from, policy }, _, after) =>
      from === 'the pod itself' && policy.startsWith('ingress') && after.fate === 'handshake only',
  },
  // Never a client that the policy forbids.
  opens(policiesSeeOthers, (cell) => isAtDoor(cell) && cell.policy === 'ingress allows'),
]

const besideKubeProxy: Known[] = [
  closes(
    'pods reach the addresses of a Service with externalTrafficPolicy: Local only from nodes that run one of its pods',
    (cell) => isLocalFromAfar(cell) && cell.to === 'LoadBalancer' && cell.via === "server's node",
  ),
  closes(
    'pods reach the addresses of a Service with externalTrafficPolicy: Local only from nodes that run one of its pods',
    (cell) => isLocalFromAfar(cell) && cell.to === 'external IP',
  ),
  closes(
    "an egress policy that allows a pod does not allow that pod's NodePorts and host ports",
    (cell) => cell.policy === 'egress allows' && isAtNodesPort(cell),
  ),
  closes(policiesSeeOthers, (cell) => cell.policy.startsWith('ingress') && isFromPod(cell) && isAtNodesPort(cell)),
  closes(
    policiesSeeOthers,
    ({ policy, from }, before) => policy === 'ingress allows' && from === 'outside' && isOfNode(before.source),
  ),
]

const throughServiceLb = "may send clients through ServiceLB's pod"

const largeThroughServiceLb = (isLarge: (cell: Cell) => boolean): Known => ({
  words: throughServiceLb,
  of: 'fate',
  covers: (cell, before) => cell.to === 'LoadBalancer' && isLarge(cell) && arrives(before),
})

const withServiceLb: Known[] = [
  {
    words: throughServiceLb,
    of: 'source',
    covers: ({ to }, _, after) => to === 'LoadBalancer' && /^ServiceLB/.test(after.source ?? ''),
  },
  closes(throughServiceLb, ({ to, policy }) => to === 'LoadBalancer' && policy !== 'none'),
  largeThroughServiceLb(isLargeRequest),
]

const withoutKubeProxy: Known[] = [
  // Cilium picks the pod on the client's node, where kube-proxy left that to the node that was called.
  otherSource(
    'the source of a node or pod at a NodePort',
    (cell, before, after) =>
      cell.from !== 'outside' &&
      isAtDoor(cell) &&
      (isOfNode(after) || (isFromHost(cell) && isOfNode(before) && after === 'the client')),
  ),
  closes(clusterIpsFromOutside, ({ from, to }) => from === 'outside' && to === 'ClusterIP'),
  // DNS has a ClusterIP too.
  {
    words: clusterIpsFromOutside,
    of: 'fate',
    covers: ({ from }, _, after) => from === 'outside' && after.fate === 'name not found',
  },
  closes(
    'nodes will reach these externalIPs only if your network routes the addresses back to a node',
    (cell) => cell.to === 'external IP' && (isFromHost(cell) || (isFromPod(cell) && cell.traffic === 'Local')),
  ),
  opens(
    'a node will reach its own pods through the NodePorts of other nodes',
    ({ from, to }) => from === 'its node' && to === 'NodePort',
  ),
]

const routedIntoTunnel = closes(
  "an external client that an ipBlock allows may fail to reach a pod's address through another node",
  ({ from, to, via }) => from === 'outside' && among(to, 'pod', 'headless') && via === 'other node',
)

/** There, the size that fits VXLAN is beyond the pods' MTU too. */
const isLargeInWireguard = (cell: Cell) => cell.size === "pods' MTU" && isLargeRequest({ ...cell, size: "nodes' MTU" })

const withWireguard: Known[] = [
  closes('and fragmented pings', ({ protocol, size }) => protocol === 'ICMP' && size === "pods' MTU"),
  closes(serviceLbLoses, (cell, before) => before.source === 'ServiceLB on the other node' && isLargeInWireguard(cell)),
]

const overIpv6: Known[] = [
  {
    words: "large IPv6 packets are no longer limited by flannel's smaller MTU",
    of: 'fate',
    // What arrived still does. A ping that had no answer may be dropped earlier.
    covers: ({ size, policy, protocol }, before, after) =>
      size !== 'small' && (arrives(after) ? !policy.endsWith('forbids') : protocol === 'ICMP' && !arrives(before)),
  },
  {
    words: 'UDP to a host port at ::1 reaches its pod',
    of: 'fate',
    covers: ({ to, via, protocol }, before, after) =>
      to === 'host port' &&
      via === 'localhost' &&
      protocol === 'UDP' &&
      before.fate === 'lost' &&
      after.fate === 'answer lost',
  },
]

const atIpv6Loopback = opens(
  'NodePorts and host ports will answer programs on the node at ::1',
  (cell) => isAtNodesPort(cell) && cell.via === 'localhost',
)

const trueClient = "When a node forwards a client's packets, other nodes and policies will see that client's address"

const withNativeRouting: Known[] = [
  { words: trueClient, of: 'source', covers: (cell, _, after) => cell.to === 'node' && after.source === 'the client' },
  opens(
    trueClient,
    ({ from, to, policy }) => from === 'outside' && among(to, 'pod', 'headless') && policy === 'ingress allows',
  ),
]

/**
 * kube-proxy takes a pod's address for a client inside the cluster, and may send it to any pod of the Service. If that pod runs on
 * the client's node, its answer bypasses kube-proxy and is lost. So only a loss is excused, also one of some connections.
 */
const nativeBesideKubeProxy: Known = {
  words: "pods may get no answer at another node's NodePort of a Service with externalTrafficPolicy: Local",
  of: 'fate',
  covers: (cell, before, after) =>
    arrives(before) &&
    among(after.fate, 'lost', 'answer lost', 'arrives only sometimes') &&
    isFromPod(cell) &&
    cell.to === 'NodePort' &&
    cell.traffic === 'Local' &&
    !cell.policy.endsWith('forbids') &&
    cell.via === (cell.from === 'pod on another node' ? "server's node" : 'other node'),
}

const podsAtNodePorts = opens(
  'pods will reach the NodePorts of other nodes as they reach the Service itself',
  (cell) =>
    isFromPod(cell) && cell.to === 'NodePort' && (!cell.policy.endsWith('forbids') || cell.from === 'the pod itself'),
)

const isToItself = ({ from, to }: Cell) =>
  from === 'the pod itself' && among(to, 'ClusterIP', 'NodePort', 'LoadBalancer', 'host port')

/** A pod's programs then reach Services as those of a node do. */
const atSocketsOfPods: Known[] = [
  closes('Without socketLB.hostNamespaceOnly', (cell) => cell.to === 'external IP' && isFromPod(cell)),
  opens(
    'a pod will reach itself through a Service or a host port',
    (cell) => isToItself(cell) && cell.policy !== 'none',
  ),
  otherSource(
    'the source of a pod that calls itself without',
    (cell, _, after) => isToItself(cell) && after === 'the client',
  ),
]

const withDsr: Known[] = [
  closes(
    'UDP packets from outside that fill the MTU or are fragmented get lost on their way to another node',
    (cell) =>
      cell.from === 'outside' &&
      isAtDoor(cell) &&
      cell.traffic === 'Cluster' &&
      isLargeRequest({ ...cell, size: cell.size === 'fragmented' ? "nodes' MTU" : cell.size }),
  ),
]

/** Those whose cause the cluster has. On flannel, none. */
export function knownDifferences(cluster: Recording['cluster']): Known[] {
  const { hasCilium, ciliumServesServices, routesNatively, usesDsr, balancesAtClient, encrypts, isIpv6 } = cluster
  const { balancesInPods, lacksServiceLb } = cluster
  if (!hasCilium) return []
  return [
    ...always,
    ...(ciliumServesServices && !lacksServiceLb ? withServiceLb : []),
    ...(balancesInPods ? atSocketsOfPods : []),
    ...(ciliumServesServices ? withoutKubeProxy : besideKubeProxy),
    ...(routesNatively ? withNativeRouting : []),
    ...(routesNatively || ciliumServesServices ? [clientOutsideSeen] : []),
    ...(routesNatively && !ciliumServesServices ? [nativeBesideKubeProxy] : []),
    ...(!routesNatively && ciliumServesServices ? [routedIntoTunnel] : []),
    ...(encrypts ? withWireguard : []),
    ...(encrypts && ciliumServesServices ? [largeThroughServiceLb(isLargeInWireguard)] : []),
    ...(isIpv6 ? overIpv6 : []),
    ...(isIpv6 && ciliumServesServices ? [atIpv6Loopback] : []),
    ...(usesDsr || balancesInPods || (ciliumServesServices && balancesAtClient) ? [podsAtNodePorts] : []),
    ...(usesDsr ? withDsr : []),
  ]
}
