/** The Services and pods that a path of any kind leads through. Pure. */

import { isIP, isIPv6 } from 'node:net'
import type { KubePod } from '../../access/kube/facts.ts'
import type { Service } from '../../access/kube/services.ts'
import { isFlannelTunnel } from '../../cluster/flannel/names.ts'
import { serversOf } from '../../cluster/k3s/flag-checks.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import { serviceOfPod } from '../../cluster/pods/turns.ts'
import { callsBehind } from '../../cluster/policies/translation.ts'
import type { End, Flow } from '../../cluster/policies/verdict.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { outside } from './exposed-ports.ts'
import type { TrafficPath } from './facts.ts'
import { destinationOf, nodeAddress, nodeAt, type Path, podOf } from './pairs.ts'

/** A pair, a traffic path, datagrams, which have `sentBytes`, or a way out, which may have a `flow`. */
export type AnyPath = Path &
  Partial<Pick<TrafficPath, 'address' | 'service'>> & { sentBytes?: readonly number[]; flow?: string }

export const protocolOf = ({ to, sentBytes }: AnyPath): 'TCP' | 'UDP' =>
  sentBytes !== undefined || to.startsWith('dns:') ? 'UDP' : 'TCP'

/** A pod or a node, by its name in a pair. */
export function sourceOf(facts: Facts, from: string): End | null {
  if (from.startsWith('node:')) return nodeEnd(from.slice('node:'.length), facts)
  const pod = podOf(facts, from)
  return pod ? { kind: 'pod', pod } : null
}

/**
 * A node as a source, with all addresses from which it may connect to pods: its own and those of the CNI's links.
 * @param as another name: '' makes it a node without pods
 */
export function nodeEnd(name: string, facts: Facts, as = name): End {
  const own = nodeAddress(name, facts)
  const ofLinks = (facts.nodes[name]?.network.links ?? [])
    .filter((link) => link.up && (isFlannelTunnel(link.name) || link.name === 'cilium_host'))
    .flatMap((link) => link.addresses.map((one) => one.split('/')[0] ?? ''))
    .filter((one) => isIPv6(one) === isIPv6(own ?? '') && !one.startsWith('fe80:'))
  return { kind: 'node', name: as, addresses: [...(own === null ? [] : [own]), ...ofLinks] }
}

/** The same with only its address in Kubernetes. */
export function hostEnd(name: string, facts: Facts): End {
  const own = nodeAddress(name, facts)
  return { kind: 'node', name, addresses: own === null ? [] : [own] }
}

export interface Backend {
  end: End
  port: number
}

/** The Service of the API leads to the servers themselves. */
export function apiBackends(facts: Facts): Backend[] {
  return serversOf(facts).map((node) => ({
    end: hostEnd(node.name, facts),
    port: Number(node.k3s.flags['https-listen-port']?.value ?? 6443),
  }))
}

/** The ready pods behind one port of a Service. */
export const backendsOf = (service: Service, port: Service['ports'][number], { kube }: Facts): Backend[] =>
  callsBehind(kube, service, [port])
    .filter(({ to }) => to.pod.ready && to.pod.phase === 'Running')
    .map(({ to, port }) => ({ end: to, port }))

export const nodeOf = (end: End) => (end.kind === 'pod' ? end.pod.node : end.kind === 'node' ? end.name : null)

/** Who gets a connection. A proxy passes it on to the next hop. */
export interface Hop {
  service?: Service
  backends: Backend[]
}

/** Our own address is not known, nor that of a host's name. One that no policy names stands for it. */
const stranger: End = { kind: 'address', address: '192.0.2.1' }

const endAt = (address: string, facts: Facts): End => {
  const node = nodeAt(facts, address)
  return node ? nodeEnd(node, facts) : isIP(address) ? { kind: 'address', address } : stranger
}

export function hopsOf(path: AnyPath, facts: Facts): Hop[] {
  const [{ scheme, name }, { port }, protocol] = [destinationOf(path), path, protocolOf(path)]
  function ofService(isIt: (service: Service, served: Service['ports'][number]) => boolean): Hop[] {
    for (const service of facts.kube.services) {
      const ports = service.ports.filter((one) => one.protocol === protocol && isIt(service, one))
      if (ports.length > 0) return [{ service, backends: ports.flatMap((one) => backendsOf(service, one, facts)) }]
    }
    return []
  }
  const named = (wanted?: string) =>
    ofService((service, one) => namespacedName(service) === wanted && one.port === port)
  const at = (address: string) =>
    ofService(({ addresses = [] }, one) => addresses.includes(address) && one.port === port)
  function ofPod(pod: KubePod | undefined, own: number): Hop[] {
    if (pod === undefined) return []
    return [{ backends: [{ end: { kind: 'pod', pod }, port: own }] }, ...named(serviceOfPod(pod))]
  }

  switch (scheme) {
    case 'pod':
      return ofPod(podOf(facts, name), port)
    case 'service':
    case 'dns':
      return name === 'default/kubernetes' ? [{ backends: apiBackends(facts) }] : named(name)
    case 'node-port':
      return ofService((_, one) => one.nodePort === port)
    case 'load-balancer':
      return at(name)
    case 'host-port': {
      const mapped = ({ containerPorts }: KubePod) =>
        containerPorts?.find((one) => one.hostPort === port && one.protocol === protocol)
      const pod = facts.kube.pods.find(
        (one) =>
          one.node === name && !hasEnded(one) && (mapped(one) || (protocol === 'TCP' && one.hostPorts.includes(port))),
      )
      return ofPod(pod, (pod && mapped(pod)?.port) ?? port)
    }
    case 'ingress': {
      const address = path.address ?? ''
      const [controller] = [...at(address), ...hopsOf({ ...path, to: `host-port:${nodeAt(facts, address)}` }, facts)]
      const behind = ofService((service) => namespacedName(service) === path.service)
      return [controller ?? { backends: [{ end: endAt(address, facts), port }] }, ...behind]
    }
    default:
      return [{ backends: [{ end: scheme === 'node' ? nodeEnd(name, facts) : endAt(name, facts), port }] }]
  }
}

/** From this source to each backend of the path's first hop. */
export function firstLeg(from: End | null, path: AnyPath, facts: Facts): Flow[] {
  const [{ backends = [] } = {}] = hopsOf(path, facts)
  return from === null ? [] : backends.map(({ end, port }) => ({ from, to: end, port, protocol: protocolOf(path) }))
}

/** Who the first hop may see as the source. */
function sourcesOf({ from }: AnyPath, facts: Facts): End[] {
  const nodes = Object.values(facts.nodes)
  if (from === outside) return [stranger, ...nodes.map(({ name }) => nodeEnd(name, facts, ''))]
  if (from === 'api-server')
    return nodes.flatMap(({ name, unit }) => (unit.role === 'server' ? nodeEnd(name, facts) : []))
  return [sourceOf(facts, from) ?? []].flat()
}

/**
 * The connections that policies judge. Of each leg, the path needs at least one.
 *
 * Cilium judges what a pod sends before iptables translates the address, kube-router afterwards. So a pod must be allowed to reach
 * the address itself, and from there on it may have its node's.
 */
export function legsOf(path: AnyPath, facts: Facts): Flow[][] {
  const [{ scheme, name }, protocol] = [destinationOf(path), protocolOf(path)]
  const leg = (ends: readonly End[], backends: readonly Backend[] = []): Flow[] =>
    ends.flatMap((from) => backends.map(({ end, port }) => ({ from, to: end, port, protocol })))
  const [sources, hops] = [sourcesOf(path, facts), hopsOf(path, facts)]
  const legs = hops.map(({ backends }, at) => leg(hops[at - 1]?.backends.map(({ end }) => end) ?? sources, backends))
  const node = podOf(facts, path.from)?.node
  if (!node || !['host-port', 'node-port', 'load-balancer'].includes(scheme)) return legs
  const end = scheme === 'load-balancer' ? endAt(name, facts) : nodeEnd(name, facts)
  return [leg(sources, [{ end, port: path.port }]), ...legs, leg([nodeEnd(node, facts)], hops[0]?.backends)]
}

/** Its client and all that may answer it, if they are pods with a network of their own. */
export const podsOn = (path: AnyPath, facts: Facts): KubePod[] =>
  [
    podOf(facts, path.from),
    ...hopsOf(path, facts).flatMap(({ backends }) =>
      backends.map(({ end }) => (end.kind === 'pod' ? end.pod : undefined)),
    ),
  ].filter((pod): pod is KubePod => pod !== undefined && !pod.hostNetwork)
