/**
 * The differences from flannel that remain, each with the words by which the plan names it. Pure. docs/traffic.md has their table.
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
const otherSource = (covers: Covers): Known => ({ words: 'pods see other source addresses', of: 'source', covers })

const policiesSeeOthers = 'may be refused or let in where they are not today, because policies see another source'
const clusterIpsFromOutside = 'outside the cluster that reach ClusterIPs through a node'

const serviceLbLoses = 'ServiceLB can lose large UDP packets on a node that runs no pod of a Local Service'

const always: Known[] = [
  // A client outside that was seen stays seen: that is what `Local` is for.
  otherSource(
    (cell, before, after) =>
      !among(cell.to, 'node', 'outside') &&
      (isOfNode(before.source) || (isFromPod(cell) && isAtDoor(cell))) &&
      (isOfNode(after.source) ||
        among(after.source, ...(cell.from === 'the pod itself' ? ['169.254.42.1', 'fe80::1'] : ['the client']))),
  ),
  {
    words: 'take larger packets',
    of: 'fate',
    covers: (_, before, after) => before.fate === 'arrives after MTU discovery' && after.fate === 'arrives',
  },
  closes(
    'or fragmented ping for pods',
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
    words: "may skip a pod's ingress policies for one packet",
    of: 'fate',
    covers: ({ from, policy }, _, after) =>
      from === 'the pod itself' && policy.startsWith('ingress') && after.fate === 'handshake only',
  },
  // Never a client that the policy forbids.
  opens(policiesSeeOthers, (cell) => isAtDoor(cell) && cell.policy === 'ingress allows'),
]

const besideKubeProxy: Known[] = [
  closes(
    'pods will reach the load balancer addresses of Local Services only from nodes that run one of their pods',
    (cell) => isLocalFromAfar(cell) && cell.to === 'LoadBalancer' && cell.via === "server's node",
  ),
  closes(
    'pods will reach the externalIPs of Local Services only from nodes that run one of their pods',
    (cell) => isLocalFromAfar(cell) && cell.to === 'external IP',
  ),
  closes(
    'egress policies that allow a pod will no longer allow its NodePorts and host ports',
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

const withoutKubeProxy: Known[] = [
  {
    words: throughServiceLb,
    of: 'source',
    covers: ({ to }, _, after) => to === 'LoadBalancer' && /^ServiceLB/.test(after.source ?? ''),
  },
  closes(throughServiceLb, ({ to, policy }) => to === 'LoadBalancer' && policy !== 'none'),
  largeThroughServiceLb(isLargeRequest),
  otherSource((cell, _, after) => isFromHost(cell) && isAtDoor(cell) && isOfNode(after.source)),
  closes(clusterIpsFromOutside, ({ from, to }) => from === 'outside' && to === 'ClusterIP'),
  // DNS has a ClusterIP too.
  {
    words: clusterIpsFromOutside,
    of: 'fate',
    covers: ({ from }, _, after) => from === 'outside' && after.fate === 'name not found',
  },
  closes(
    'nodes, and with Local also pods, will reach externalIPs only if your network routes them back to a node',
    (cell) => cell.to === 'external IP' && (isFromHost(cell) || (isFromPod(cell) && cell.traffic === 'Local')),
  ),
  opens(
    'a node will reach its own pods through the NodePorts of other nodes',
    ({ from, to }) => from === 'its node' && to === 'NodePort',
  ),
]

const routedIntoTunnel = closes(
  "a client outside that an ipBlock names may not reach a pod's address through another node",
  ({ from, to, via }) => from === 'outside' && among(to, 'pod', 'headless') && via === 'other node',
)

/** There, the size that fits VXLAN is beyond the pods' MTU too. */
const isLargeInWireguard = (cell: Cell) => cell.size === "pods' MTU" && isLargeRequest({ ...cell, size: "nodes' MTU" })

const withWireguard: Known[] = [
  closes('or fragmented ping for pods', ({ protocol, size }) => protocol === 'ICMP' && size === "pods' MTU"),
  closes(serviceLbLoses, (cell, before) => before.source === 'ServiceLB on the other node' && isLargeInWireguard(cell)),
]

const overIpv6: Known[] = [
  {
    words: "large IPv6 packets no longer meet flannel's smaller tunnel",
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
  'NodePorts and host ports will answer a node at ::1',
  (cell) => isAtNodesPort(cell) && cell.via === 'localhost',
)

const trueClient = 'Nodes and policies then see the true client of what another node passes on'

const withNativeRouting: Known[] = [
  { words: trueClient, of: 'source', covers: (cell, _, after) => cell.to === 'node' && after.source === 'the client' },
  opens(
    trueClient,
    ({ from, to, policy }) => from === 'outside' && among(to, 'pod', 'headless') && policy === 'ingress allows',
  ),
]

/** kube-proxy takes a pod's address for a client inside the cluster, which may get any pod. */
const nativeBesideKubeProxy: Known = {
  words: "pods may get no answer at another node's NodePort of a Local Service",
  of: 'fate',
  covers: (cell) =>
    isFromPod(cell) &&
    cell.to === 'NodePort' &&
    cell.traffic === 'Local' &&
    !cell.policy.endsWith('forbids') &&
    cell.via === (cell.from === 'pod on another node' ? "server's node" : 'other node'),
}

const withDsr: Known[] = [
  opens(
    'pods will reach the NodePorts of other nodes as they reach the Service itself',
    (cell) =>
      isFromPod(cell) && cell.to === 'NodePort' && (!cell.policy.endsWith('forbids') || cell.from === 'the pod itself'),
  ),
  closes(
    'UDP from outside that fills the MTU or needs fragments is lost on its way to another node',
    (cell) =>
      cell.from === 'outside' &&
      isAtDoor(cell) &&
      cell.traffic === 'Cluster' &&
      isLargeRequest({ ...cell, size: cell.size === 'fragmented' ? "nodes' MTU" : cell.size }),
  ),
]

/** Those whose cause the cluster has. On flannel, none. */
export function knownDifferences(cluster: Recording['cluster']): Known[] {
  const { hasCilium, ciliumServesServices, routesNatively, usesDsr, encrypts, isIpv6 } = cluster
  if (!hasCilium) return []
  return [
    ...always,
    ...(ciliumServesServices ? withoutKubeProxy : besideKubeProxy),
    ...(routesNatively ? withNativeRouting : []),
    ...(routesNatively && !ciliumServesServices ? [nativeBesideKubeProxy] : []),
    ...(!routesNatively && ciliumServesServices ? [routedIntoTunnel] : []),
    ...(encrypts ? withWireguard : []),
    ...(encrypts && ciliumServesServices ? [largeThroughServiceLb(isLargeInWireguard)] : []),
    ...(isIpv6 ? overIpv6 : []),
    ...(isIpv6 && ciliumServesServices ? [atIpv6Loopback] : []),
    ...(usesDsr ? withDsr : []),
  ]
}
