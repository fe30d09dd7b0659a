/** The cells of the matrix, generated from its dimensions. Pure. The server runs on one node; "other" is the second node. */

const pods = ['pod on the same node', 'pod on another node'] as const
const hosts = ['its node', 'another node', 'hostNetwork pod'] as const
/** `node` is a port of the host network. */
const elsewhere = ['node', 'outside', 'multicast'] as const

export const dimensions = {
  /** The hostNetwork pod runs on the other node. */
  from: [...pods, 'the pod itself', ...hosts, 'outside'],
  to: ['pod', 'headless', 'ClusterIP', 'NodePort', 'LoadBalancer', 'external IP', 'host port', ...elsewhere],
  /** Whose address the client uses, or to which node a client outside routes. */
  via: ['-', "server's node", 'other node', 'localhost'],
  /** For a ClusterIP its internalTrafficPolicy, otherwise externalTrafficPolicy. */
  traffic: ['-', 'Cluster', 'Local'],
  affinity: ['none', 'ClientIP'],
  policy: ['none', 'ingress allows', 'ingress forbids', 'egress allows', 'egress forbids'],
  protocol: ['TCP', 'UDP', 'ICMP'],
  size: ['small', "pods' MTU", "nodes' MTU", 'fragmented'],
  /** Which of the two has that size. An echo is as large as its request. */
  direction: ['both', 'request', 'answer'],
} as const

export type Dimension = keyof typeof dimensions
export type Cell = { [Name in Dimension]: (typeof dimensions)[Name][number] }
export const dimensionNames = Object.keys(dimensions) as Dimension[]

/** Of the IP packet, if it went in one piece. A lab's nodes have an MTU of 1500, and VXLAN takes 50 of it. */
export const packetBytes: Record<Cell['size'], number> = {
  small: 100,
  "pods' MTU": 1450,
  "nodes' MTU": 1500,
  fragmented: 4000,
}

const among = (value: string, ...values: readonly string[]) => values.includes(value)
export const isFromPod = ({ from }: Cell): boolean => among(from, ...pods, 'the pod itself')
export const isFromHost = ({ from }: Cell): boolean => among(from, ...hosts)
const isToPod = ({ to }: Cell) => !among(to, ...elsewhere)
const isBalanced = ({ to }: Cell) => among(to, 'ClusterIP', 'NodePort', 'LoadBalancer', 'external IP')

function hasWay(cell: Cell): boolean {
  const { from, to, via } = cell
  if (via === 'localhost') return (to === 'NodePort' && isFromHost(cell)) || (to === 'host port' && from === 'its node')
  if (to === 'host port') return via === "server's node"
  if (to === 'multicast') return via === '-' && among(from, ...pods)
  if (to === 'node') return via === '-' && from !== 'the pod itself'
  if (to === 'outside') return via === '-' && !among(from, 'the pod itself', 'outside')
  return (via !== '-') === (from === 'outside' || among(to, 'NodePort', 'LoadBalancer'))
}

/** No selector matches a node, so no policy here allows one. */
function hasPolicy(cell: Cell): boolean {
  const { from, to, policy } = cell
  if (to === 'multicast') return policy === 'none'
  if (policy === 'egress allows') return among(from, ...pods) && to !== 'node'
  if (policy === 'egress forbids') return among(from, ...pods)
  if (policy === 'ingress allows') return isToPod(cell) && !isFromHost(cell)
  return policy === 'none' || isToPod(cell)
}

/** ICMP has no ports: to a NodePort it would be the same as to the node. */
const hasProtocol = ({ protocol, to, traffic }: Cell) =>
  protocol !== 'ICMP' || (!among(to, 'NodePort', 'LoadBalancer', 'host port') && traffic !== 'Local')

const hasAffinity = (cell: Cell) =>
  cell.affinity === 'none' ||
  (isBalanced(cell) && cell.policy === 'none' && cell.size === 'small' && cell.protocol !== 'ICMP')

/** What rules a value out. Each looks only at its own dimension and those before it. */
const fits: Partial<Record<Dimension, (cell: Cell) => boolean>> = {
  via: hasWay,
  traffic: (cell) => (cell.traffic !== '-') === isBalanced(cell),
  policy: hasPolicy,
  protocol: (cell) => (cell.to === 'multicast' ? cell.protocol === 'UDP' : hasProtocol(cell)),
  size: (cell) => hasAffinity(cell) && (cell.to !== 'multicast' || cell.size === 'small'),
  direction: (cell) => (cell.direction === 'both') === (cell.size === 'small' || cell.protocol === 'ICMP'),
}

/** Every combination of the dimensions that means something. */
export const cells: readonly Cell[] = dimensionNames.reduce(
  (some, name) =>
    some.flatMap((cell) => dimensions[name].map((value) => ({ ...cell, [name]: value }))).filter(fits[name] ?? Boolean),
  [{} as Cell],
)

/** The plan refuses a pool for a Service with `Local` whose pods are on only some nodes. */
export const cellsWithPool: readonly Cell[] = cells.filter(
  ({ to, traffic }) => to !== 'LoadBalancer' || traffic !== 'Local',
)

export const idOf = (cell: Cell): string => dimensionNames.map((name) => cell[name]).join(' | ')
