import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import type { Connect } from '../../access/tcp.ts'
import { virtualApiAddresses } from '../../cluster/k3s/virtual-address.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import { withPathFields } from '../../model/earlier-releases/paths.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { ExposedPortsFacts, TrafficPath } from './facts.ts'
import { nodeAddress, nodeAt, socketText } from './pairs.ts'
import { pickVaried } from './pick.ts'
import { untilSettled } from './repeats.ts'
import { isExcluded, isWary } from './spared.ts'

/** For people to read. */
const names = { 'load-balancer': 'external address', 'node-port': 'NodePort', 'host-port': 'host port' } as const
type Kind = keyof typeof names

export interface ExposedPort extends Omit<ExposedPortsFacts[number], 'outcome'> {
  kind: Kind
  /** As in a pair. */
  to: string
  /** The node whose address it is. */
  node: string | null
  /** The ready pods of a Service with `externalTrafficPolicy: Local`. */
  localPods?: KubePod[]
}

/** With `Local`, a node without a pod of the Service serves its NodePort only to itself and its own pods. */
export const isClosedToOthers = ({ kind, node, localPods = [] }: ExposedPort): boolean =>
  kind === 'node-port' && localPods.length > 0 && !localPods.some((pod) => pod.node === node)

/** At most this many are tried, all at once. */
export const mostExposedPorts = 128
/** `from` of a path that the operator's machine tried. */
export const outside = 'outside'

function exposedPortAt(facts: Facts, kind: Kind, what: string, address: string, port: number): ExposedPort {
  const node = nodeAt(facts, address) ?? null
  return { kind, what, address, port, node, to: `${kind}:${kind === 'load-balancer' ? address : node}` }
}

/** Where clients outside the cluster connect over TCP: NodePorts on every node, host ports, external and load balancer addresses, and the API's virtual one. */
export function exposedPortsOf(facts: Facts): ExposedPort[] {
  const nodes = facts.kube.nodes.flatMap(({ name }) => nodeAddress(name, facts) ?? [])
  const of = (kind: Kind, owner: Parameters<typeof namespacedName>[0], address: string, port: number): ExposedPort => {
    const name = namespacedName(owner)
    const exposed = exposedPortAt(facts, kind, `${names[kind]} of ${name}`, address, port)
    return kind === 'host-port' ? { ...exposed, pod: name } : { ...exposed, service: name }
  }
  const ofServices = facts.kube.services.flatMap((service) => {
    const local = service.localOnly && { localPods: podsBehind(facts.kube.pods, service).filter(({ ready }) => ready) }
    return service.ports
      .filter(({ protocol }) => protocol === 'TCP')
      .flatMap(({ port, nodePort }) => [
        ...(service.addresses ?? []).map((address) => of('load-balancer', service, address, port)),
        ...(nodePort === null ? [] : nodes.map((address) => of('node-port', service, address, nodePort))),
      ])
      .map((one) => ({ ...one, ...local }))
  })
  // Also of pods that are not ready: a port must not count as removed because its pod fails.
  const ofPods = facts.kube.pods.flatMap((pod) => {
    const address = pod.hostNetwork || hasEnded(pod) ? null : nodeAddress(pod.node ?? '', facts)
    return address === null ? [] : pod.hostPorts.map((port) => of('host-port', pod, address, port))
  })
  const ofApi = virtualApiAddresses(facts).map(({ address }) =>
    exposedPortAt(facts, 'load-balancer', 'virtual address of the API', address, 6443),
  )
  return [...ofServices, ...ofPods, ...ofApi].filter((one) => !isExcluded(facts, one))
}

/** All of them, or on a large cluster some of each kind, port and address. */
export function chooseExposedPorts(facts: Facts): ExposedPort[] {
  const all = exposedPortsOf(facts)
  if (all.length <= mostExposedPorts) return all
  const candidates = all.map((one) => ({
    one,
    id: `${one.to}:${one.port}`,
    traits: [
      one.kind,
      `${one.kind} ${one.port}`,
      one.address,
      `${one.kind} ${one.localPods !== undefined} ${isClosedToOthers(one)}`,
    ],
  }))
  return pickVaried(candidates, mostExposedPorts).map(({ one }) => one)
}

type TriedAddress = Pick<ExposedPortsFacts[number], 'outcome' | 'hasRepeated'>

export const isShut = ({ outcome }: TriedAddress): boolean => outcome !== 'open' && outcome !== 'other'

/** From the operator's machine, until it answers or its silence has repeated. */
export async function tryAddress(tryTo: Connect, ...given: Parameters<Connect>): Promise<TriedAddress> {
  const tried = await untilSettled(
    async () => ({ outcome: await tryTo(...given) }),
    (one) => !isShut(one),
  )
  return isShut(tried) ? { ...tried, hasRepeated: true } : tried
}

/** @param once the sockets whose silence is not repeated */
export const readExposedPorts = (
  facts: Facts,
  tryTo: Connect,
  once: ReadonlySet<string> = new Set(),
): Promise<ExposedPortsFacts> =>
  Promise.all(
    chooseExposedPorts(facts)
      .filter((one) => !isClosedToOthers(one))
      .map(async ({ to, node: _, localPods: __, ...stored }) => {
        const { address, port } = stored
        const given = [address, port, isWary(facts, { to, port })] as const
        const tried = once.has(socketText(address, port))
          ? { outcome: await tryTo(...given) }
          : await tryAddress(tryTo, ...given)
        return { ...stored, ...tried }
      }),
  )

/** What the operator's machine tried, in the form of the other paths. */
export const pathsFromOutside = (facts: Facts): (TrafficPath & Pick<TriedAddress, 'hasRepeated'>)[] =>
  (facts.entrances ?? []).map(withPathFields).map(({ outcome, ...stored }) => ({
    ...stored,
    to: exposedPortAt(facts, stored.kind, stored.what, stored.address, stored.port).to,
    from: outside,
    fromNode: null,
    outcome: outcome === 'open' ? 'ok' : outcome,
  }))

/** What the nodes, their pods and the API server tried. */
export const pathsFromInside = (facts: Facts): TrafficPath[] => (facts.ways ?? []).map(withPathFields)
