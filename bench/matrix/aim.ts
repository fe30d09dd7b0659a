/** From a cell to the sockets that try it, and from an address to whose it is. Pure. */
import { type Cell, packetBytes } from './cells.ts'
import type { Exchange } from './exchange.ts'
import { groupOf, headlessOf, hostPortOf, ports, type Server, services, space } from './workload.ts'

export interface Addresses {
  ipv6?: boolean
  /** By place: a pod's app, `server's node`, `other node`, `outside` and `gateway`. */
  places: Record<string, string>
  /** By the Service's name. */
  clusterIps: Record<string, string>
  /** By the Service's name, where it has an address that no node has. */
  pooled?: Record<string, string>
  /** Whose the other addresses are. */
  roles: Record<string, string>
}

/** The marks with which the client outside chooses the node that it routes through. */
export const routeMarks = { "server's node": 7801, 'other node': 7802 } as const

function serverOf({ policy }: Cell): Server {
  if (policy === 'ingress forbids') return 'closed'
  return policy === 'ingress allows' || policy === 'egress forbids' ? 'guarded' : 'open'
}

export function clientOf(cell: Cell): string {
  const caged = cell.policy.startsWith('egress') ? 'caged-' : ''
  return {
    'pod on the same node': `${caged}near`,
    'pod on another node': `${caged}far`,
    'the pod itself': cell.affinity === 'none' ? serverOf(cell) : 'sticky-1',
    'its node': "server's node",
    'another node': 'other node',
    'hostNetwork pod': 'host-far',
    outside: 'outside',
  }[cell.from]
}

function known<Value>(value: Value | undefined, what: string): Value {
  if (value === undefined) throw new Error(`the lab has no address for ${what}`)
  return value
}

function serviceOf(cell: Cell) {
  const local = cell.to === 'ClusterIP' ? 'internal' : 'local'
  const name = `${cell.affinity === 'none' ? serverOf(cell) : 'sticky'}-${cell.traffic === 'Local' ? local : 'cluster'}`
  return known(
    services.find((one) => one.name === name),
    name,
  )
}

function targetOf(cell: Cell, { places, clusterIps, pooled, ipv6 }: Addresses): [address: string, port: number] {
  const at = (place: string) => (place === 'localhost' ? (ipv6 ? '::1' : '127.0.0.1') : known(places[place], place))
  const service = serviceOf(cell)
  switch (cell.to) {
    case 'pod':
    case 'headless':
      return [at(serverOf(cell)), ports.direct]
    case 'ClusterIP':
      return [known(clusterIps[service.name], service.name), service.port]
    case 'NodePort':
      return [at(cell.via), service.nodePort]
    case 'LoadBalancer':
      return [pooled?.[service.name] ?? at(cell.via), service.port]
    case 'external IP':
      return [ipv6 ? service.externalIp6 : service.externalIp, service.port]
    case 'host port':
      return [at(cell.via), hostPortOf(serverOf(cell))]
    case 'node':
      return [at("server's node"), ports.direct]
    case 'multicast':
      return [groupOf(ipv6), ports.direct]
    case 'outside':
      // The policy of the caged pods allows one address outside.
      return [at(cell.policy === 'egress forbids' ? 'gateway' : 'outside'), ports.direct]
  }
}

/** TCP's has the option for timestamps. */
const headerBytes = { TCP: 52, UDP: 28, ICMP: 28 }

export type Aim = Omit<Exchange, 'sourcePort'>

export function aimOf(cell: Cell, addresses: Addresses): Aim {
  const { protocol, via } = cell
  const [address, port] = targetOf(cell, addresses)
  const bytesOf = (part: Cell['direction']) =>
    packetBytes[[part, 'both'].includes(cell.direction) ? cell.size : 'small'] -
    headerBytes[protocol] -
    (addresses.ipv6 ? 20 : 0)
  const mark = cell.from === 'outside' && (via === "server's node" || via === 'other node') ? routeMarks[via] : 0
  return {
    from: clientOf(cell),
    protocol,
    address,
    port,
    mark,
    requestBytes: bytesOf('request'),
    answerBytes: bytesOf('answer'),
  }
}

/** The client of a headless Service asks the cluster's DNS first. undefined: this cell needs no name. */
export function lookupOf(cell: Cell, addresses: Addresses): Aim | undefined {
  if (cell.to !== 'headless') return undefined
  const { from, mark } = aimOf(cell, addresses)
  const [address, name] = [
    known(addresses.clusterIps['kube-dns'], 'DNS'),
    `${headlessOf(serverOf(cell))}.${space}.svc.cluster.local`,
  ]
  return { from, protocol: 'DNS', address, port: 53, mark, requestBytes: 0, answerBytes: 0, name }
}

/** A role, so that recordings compare whatever addresses the pods have. An address of nobody stands for itself. */
export function roleOf(address: string, cell: Cell, addresses: Addresses): string {
  if (address === addresses.places[clientOf(cell)]) return 'the client'
  if (Object.values(addresses.clusterIps).includes(address)) return 'the ClusterIP'
  return addresses.roles[address] ?? address
}
