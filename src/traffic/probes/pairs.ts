import { z } from 'zod'
import type { KubePod } from '../../access/kube/facts.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { inFamilyOf } from '../../model/facts/ipv6.ts'
import { isExcluded, isExcludedStop, isWary } from './spared.ts'

/** Who connects to whom, by name, because addresses change when pods are recreated. Whatever is tried or stored extends it. */
export const pathSchema = z.object({
  /** `namespace/pod`, `node:NAME` for the node itself and its hostNetwork pods, `api-server`, or `outside` for the operator's machine. */
  from: z.string(),
  /**
   * `namespace/pod`, `service:namespace/name`, `node:NODE`, `host-port:NODE`, `node-port:NODE`, `load-balancer:ADDRESS`,
   * `ingress:namespace/name@host/path`, `external:HOST` or `dns:namespace/name`. The last one may say which name to ask for,
   * `@namespace/service` or `@HOST`. Otherwise it asks for the DNS Service itself.
   */
  to: z.string(),
  port: z.number(),
  /** To the second address of a dual-stack destination. */
  ipv6: z.literal(true).exactOptional(),
})
export type Path = z.infer<typeof pathSchema>

/** A path, and how to try it. */
export const pairSchema = pathSchema.extend({
  /** Unique. Printable characters without blanks. */
  id: z.string(),
  /** `tcp` waits for the answer to its SYN. `http` connects, sends a request and waits for the first byte of the answer. */
  kind: z.enum(['tcp', 'http', 'dns']),
})
export type Pair = z.infer<typeof pairSchema>

export const pairSorts = ['same-node', 'cross-node', 'service', 'node', 'host-port', 'dns', 'api', 'external'] as const
export type PairSort = (typeof pairSorts)[number]

/** With what policies say of it, where that is known. */
export type Judged = Pair & { allowed?: boolean | null }
export type ProbeKind = Pair['kind']

/** Where a pair's ends are now. */
export interface Target {
  id: string
  /** Path of the source's network namespace, or `-` for the node's own. */
  netns: string
  address: string
  port: number
  /**
   * For DNS with the name to ask for: `dns:example.org`. `forbidden`: as `tcp`, but a handshake alone is no connection.
   * `wary`: as `tcp`, but never with a whole connection.
   */
  kind: ProbeKind | 'forbidden' | 'wary' | 'ping' | `dns:${string}`
}

export const pairId = ({ from, to, port, ipv6 }: Path): string => `${from}>${to}:${port}${ipv6 ? '/ipv6' : ''}`

/** null: it is no `pairId`. */
export function pathOfId(id: string): Path | null {
  const [, from, to, port, ipv6] = /^([^>]+)>(.+):(\d+)(\/ipv6)?$/.exec(id) ?? []
  return from && to ? { from, to, port: Number(port), ...(ipv6 !== undefined && { ipv6: true }) } : null
}

export const uniquePairs = <P extends Pair>(all: readonly P[]): P[] => [
  ...new Map(all.map((one) => [one.id, one])).values(),
]

export function pair(from: string, to: string, port: number, kind: ProbeKind = 'tcp'): Pair {
  return { id: pairId({ from, to, port }), from, to, port, kind }
}

export const overIpv6 = <P extends Pair>(one: P): P => ({ ...one, ipv6: true, id: pairId({ ...one, ipv6: true }) })

export const socketText = (address: string, port: number): string =>
  address.includes(':') ? `[${address}]:${port}` : `${address}:${port}`

export const destinationText = ({ to, port, ipv6 }: Omit<Path, 'from'>): string =>
  `${to}:${port}${ipv6 ? ' over IPv6' : ''}`

/** `a/x -> b/y:80`, for people to read. */
export const pairText = (one: Path): string => `${one.from} -> ${destinationText(one)}`

/** Host and port of an external target: `example.org:443`, `[2001:db8::1]:443`. null: it has another form. */
export function externalEnd(target: string): { host: string; port: number } | null {
  const [, host, port] = /^\[?([^\]]+?)\]?:(\d+)$/.exec(target) ?? []
  return host === undefined ? null : { host, port: Number(port) }
}

// Targets are written to a file of lines and tabs, and names and paths come from nodes and the API.
const harmless = /^[A-Za-z0-9_.:/>@-]{1,600}$/

/** The targets of each node. Pairs with an end that does not exist now, or that the inventory excludes, are left out. */
export function locate(pairs: readonly Judged[], facts: Facts): Map<string, Target[]> {
  const pods = new Map(facts.kube.pods.map((pod) => [namespacedName(pod), pod]))
  const services = new Map(facts.kube.services.map((service) => [`${service.namespace}/${service.name}`, service]))
  const targets = new Map<string, Target[]>(Object.keys(facts.nodes).map((name) => [name, []]))
  // Many pairs have the same destination, and each look at one goes through all pods.
  const destinations = new Map<string, { isExcluded: boolean; isWary: boolean }>()
  for (const one of pairs) {
    const { id, from, to, port, kind, allowed, ipv6 } = one
    const source = sourceOf(from, facts, pods)
    const { scheme, name } = destinationOf(one)
    const address =
      scheme === 'external' || scheme === 'load-balancer'
        ? name
        : scheme === 'pod'
          ? ipv6
            ? pods.get(name)?.ip6
            : addressOf(pods.get(name), facts)
          : ['node', 'host-port', 'node-port'].includes(scheme)
            ? nodeAddress(name, inFamilyOf(facts, one))
            : services.get(name)?.[ipv6 ? 'clusterIp6' : 'clusterIp']
    if (!source || !address) continue
    const destination = destinations.getOrInsertComputed(`${port} ${to}`, () => ({
      isExcluded: isExcluded(facts, one),
      isWary: isWary(facts, one),
    }))
    if (isExcludedStop(facts, { namespace: pods.get(from)?.namespace ?? '' }) || destination.isExcluded) continue
    const ofTcp = kind === 'tcp' && allowed === false ? 'forbidden' : destination.isWary ? 'wary' : kind
    const asked = kind === 'dns' ? (`dns:${questionOf(to, facts)}` as const) : ofTcp
    if (![id, source.netns, address, asked].every((text) => harmless.test(text))) continue
    targets.get(source.node)?.push({ id, netns: source.netns, address, port, kind: asked })
  }
  return targets
}

/** Without what follows an `@`. */
export function destinationOf({ to }: Pick<Path, 'to'>): { scheme: string; name: string } {
  const [, scheme = 'pod', name = to] = /^([a-z-]+):([^@]*)/.exec(to) ?? []
  return { scheme, name }
}

/** The Service that a path calls at its ClusterIP. */
export function serviceCalled({ kube }: Facts, path: Pick<Path, 'to'>) {
  const { scheme, name } = destinationOf(path)
  return scheme === 'service' || scheme === 'dns'
    ? kube.services.find((one) => namespacedName(one) === name)
    : undefined
}

/** The full DNS name to ask for. */
function questionOf(to: string, { nodes }: Facts): string {
  const [own = '', asked = own] = to.replace(/^dns:/, '').split('@')
  const [namespace = '', service] = asked.split('/')
  const domain = Object.values(nodes).flatMap(({ k3s }) => k3s?.flags['cluster-domain']?.value ?? [])[0]
  return service === undefined ? asked : `${service}.${namespace}.svc.${domain ?? 'cluster.local'}`
}

function sourceOf(
  from: string,
  facts: Facts,
  pods: ReadonlyMap<string, KubePod>,
): { node: string; netns: string } | null {
  if (from.startsWith('node:')) return { node: from.slice('node:'.length), netns: '-' }
  const pod = pods.get(from)
  const sandbox = pod && sandboxOf(pod, facts)
  return sandbox?.netns && pod?.node ? { node: pod.node, netns: sandbox.netns } : null
}

/** The pod's newest sandbox, because older ones may still be listed. */
export function sandboxOf(pod: KubePod, facts: Facts) {
  return facts.nodes[pod.node ?? '']?.sandboxes
    ?.filter((sandbox) => sandbox.ready && sandbox.namespace === pod.namespace && sandbox.name === pod.name)
    .toSorted((a, b) => b.createdMs - a.createdMs)[0]
}

/** By the runtime if possible: after a change of the CNI, the API may show the old address for a while. */
function addressOf(pod: KubePod | undefined, facts: Facts): string | null {
  if (!pod) return null
  return sandboxOf(pod, facts)?.ip ?? pod.ip
}

/** The node's address in Kubernetes. null: there is no such node. */
export function nodeAddress(name: string, facts: Facts): string | null {
  return facts.kube.nodes.find((node) => node.name === name)?.internalIp || null
}

/** The name of the node that has this address. */
export const nodeAt = ({ kube }: Facts, address: string | null): string | undefined =>
  kube.nodes.find(({ internalIp }) => internalIp === address)?.name

export const podOf = ({ kube }: Facts, name: string) => kube.pods.find((pod) => namespacedName(pod) === name)

/** `namespace/pod`, as opposed to a node, a Service, a DNS name or an external address. */
export const isPod = (end: string): boolean => !end.includes(':')
