/** The north-south paths, into and out of the cluster, tried from its nodes and pods. From the operator's machine: exposed-ports.ts */

import type { KubeApi } from '../../access/kube/api.ts'
import type { KubePod } from '../../access/kube/facts.ts'
import type { Nodes } from '../../access/ssh/node.ts'
import { serversOf } from '../../cluster/k3s/flag-checks.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { mayOpenItself } from '../../cluster/policies/release-faults.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { askExtension, readExtensions } from './api-extensions.ts'
import { chooseExposedPorts, type ExposedPort, exposedPortsOf, isClosedToOthers } from './exposed-ports.ts'
import type { TrafficPath } from './facts.ts'
import { tryIngresses } from './ingresses.ts'
import { nextNode, peersOf } from './node-paths.ts'
import { type Pair, pair, podOf, uniquePairs } from './pairs.ts'
import { pickVaried } from './pick.ts'
import { measureRepeatedly } from './reachability.ts'
import { listenersOf, podOfEachNode, sourcesOf } from './representatives.ts'
import { isExcluded } from './spared.ts'

type PathPair = Pair & Pick<TrafficPath, 'fromNode' | 'what' | 'service' | 'pod'> & { pathKind: TrafficPath['kind'] }

type Behind = Pick<TrafficPath, 'service' | 'pod'>
const behindOf = ({ service, pod }: Behind): Behind => ({ ...(service && { service }), ...(pod && { pod }) })

const [kubeletPort, apiPort] = [10250, 6443]
/** Longer than for pairs of pods, because a node may make a few hundred attempts at once. */
const attemptMs = 2_000

/** Another pod may stand for its node by now, and another pod may have the host port. */
export function keyOf({ kind, from, fromNode, to, port, what }: Omit<TrafficPath, 'address' | 'outcome'>): string {
  const source = from.includes('/') ? `pod on ${fromNode}` : from
  // One Service may serve several APIs.
  return [kind, source, to, port, from === 'api-server' ? what : ''].join(' ')
}

/** An exposed port's own node and the next one, because the rules differ. With `Local`, also one node with a pod of it and one without. */
function nodesThatTry(exposed: ExposedPort, names: readonly string[]): string[] {
  const { node, localPods = [] } = exposed
  const isOfNode = node !== null && names.includes(node)
  if (isOfNode && isClosedToOthers(exposed)) return [node]
  const hasPod = (name: string) => localPods.some((pod) => pod.node === name)
  const ofLocal = localPods.length === 0 ? [] : [names.find(hasPod), names.find((name) => !hasPod(name))]
  const near = isOfNode ? [node, nextNode(names, node)] : names.slice(0, 2)
  return [...new Set([...near, ...ofLocal.filter((name) => name !== undefined)])]
}

/** Makes the paths that begin at a node, or at one of its pods. None if it has no such pod. */
function pathsFrom(fromNode: string, source: KubePod | 'host' | undefined) {
  const from = source === 'host' ? `node:${fromNode}` : source && namespacedName(source)
  return (pathKind: PathPair['pathKind'], what: string, to: string, port: number, behind: Behind = {}): PathPair[] =>
    from === undefined ? [] : [{ ...pair(from, to, port), fromNode, pathKind, what, ...behindOf(behind) }]
}

/** The recorded paths whose destinations are still there, each from its own client while that runs. */
function stillThere(facts: Facts, recorded: readonly TrafficPath[]): PathPair[] {
  const own = new Map(sourcesOf(facts).map((pod) => [namespacedName(pod), pod]))
  const listening = new Set(
    listenersOf(facts).flatMap((pod) => pod.ports.map((port) => `${namespacedName(pod)} ${port}`)),
  )
  const entrances = new Map(exposedPortsOf(facts).map((one) => [`${one.to} ${one.port}`, one]))
  return recorded.flatMap(({ kind, from, fromNode, to, what, port }) => {
    const exposed = entrances.get(`${to} ${port}`)
    const isOffered = exposed && (exposed.node === fromNode || !isClosedToOthers(exposed))
    const isThere = isOffered || listening.has(`${to} ${port}`) || kind === 'pod-to-node'
    if (!isThere || fromNode === null || facts.nodes[fromNode] === undefined) return []
    const pod = own.get(from)?.node === fromNode ? own.get(from) : undefined
    return pathsFrom(fromNode, from.startsWith('node:') ? 'host' : pod)(kind, exposed?.what ?? what, to, port, exposed)
  })
}

/**
 * Pods to nodes, nodes to pods, and both to what clients outside connect to. The same facts give the same pairs.
 * @param recorded are tried again. Otherwise a new pod or node would change the choice, and leave less to compare
 */
export function chooseTrafficPaths(facts: Facts, recorded: readonly TrafficPath[] = []): PathPair[] {
  const names = Object.keys(facts.nodes)
  const servers = serversOf(facts).map(({ name }) => name)
  const sources = podOfEachNode(facts, sourcesOf(facts), 'Egress')
  const answering = listenersOf(facts)
  const destinations = podOfEachNode(facts, answering, 'Ingress')
  const between = names.flatMap((name) => {
    const fromPod = pathsFrom(name, sources.get(name))
    const near = [name, ...peersOf(names, name)]
    return [
      ...near.flatMap((to) => fromPod('pod-to-node', `kubelet of ${to}`, `node:${to}`, kubeletPort)),
      ...servers.flatMap((to) => fromPod('pod-to-node', `API of ${to}`, `node:${to}`, apiPort)),
      ...near.flatMap((to) => {
        const pod = destinations.get(to)
        return pod
          ? pathsFrom(name, 'host')('node-to-pod', namespacedName(pod), namespacedName(pod), pod.ports[0] ?? 0)
          : []
      }),
    ]
  })
  const services = new Map(facts.kube.services.map((one) => [namespacedName(one), one]))
  const opensItself = (pod: KubePod | undefined, { service = '' }: Behind) =>
    pod !== undefined && mayOpenItself(facts.kube, pod, services.get(service))
  const entering = chooseExposedPorts(facts).flatMap((exposed) => {
    const { kind, what, to, port, localPods = [] } = exposed
    // A pod that reaches itself takes another path than its neighbours.
    const fits = (pod: KubePod) => !localPods.includes(pod) && !opensItself(pod, exposed)
    const clients = [...sources.values()].every(fits)
      ? sources
      : podOfEachNode(facts, sourcesOf(facts).filter(fits), 'Egress')
    return nodesThatTry(exposed, names).flatMap((name) => [
      ...pathsFrom(name, 'host')(kind, what, to, port, exposed),
      ...pathsFrom(name, clients.get(name) ?? sources.get(name))(kind, what, to, port, exposed),
    ])
  })
  const all = [...between, ...entering, ...stillThere(facts, recorded)].filter(
    (one) => one.service === undefined || !opensItself(podOf(facts, one.from), one),
  )
  return [...new Map(all.map((one) => [keyOf({ ...one, kind: one.pathKind }), one])).values()]
}

/** How many of each kind are probed during a run. Each costs a node two attempts a second. */
const probedDuring = { 'host-port': 6, 'load-balancer': 4, 'pod-to-node': 3 } as const

/** The few paths that are probed all through a run. Ports are tried from nodes, which stay while pods restart. */
export function pathsToProbeDuringRun(facts: Facts): Pair[] {
  const all = chooseTrafficPaths(facts).filter(({ pathKind, from, port }) =>
    pathKind === 'pod-to-node' ? port === kubeletPort : from.startsWith('node:'),
  )
  const isRemote = ({ to, fromNode }: PathPair) => !to.endsWith(`:${fromNode}`)
  return Object.entries(probedDuring).flatMap(([kind, count]) => {
    const ofKind = all.filter(({ pathKind }) => pathKind === kind)
    const candidates = (ofKind.some(isRemote) ? ofKind.filter(isRemote) : ofKind).map((one) => ({
      ...one,
      traits: [`from ${one.fromNode}`, one.to, `${one.port}`, `${one.to}:${one.port}`],
    }))
    return pickVaried(candidates, count).map(({ from, to, port }) => pair(from, to, port))
  })
}

async function tryPairs(
  nodes: Nodes,
  facts: Facts,
  pairs: readonly PathPair[],
  once: ReadonlySet<string>,
): Promise<TrafficPath[]> {
  const asked = pairs.map((one) => ({ ...one, isForbidden: once.has(keyOf({ ...one, kind: one.pathKind })) }))
  const tries = await measureRepeatedly(nodes, asked, facts, { attemptMs })
  return pairs.flatMap(({ id, pathKind: kind, from, fromNode, to, what, port, ...rest }) => {
    const result = tries.get(id)?.at(-1)
    return result
      ? [{ kind, from, fromNode, to, what, ...behindOf(rest), address: result.address, port, outcome: result.outcome }]
      : []
  })
}

/**
 * Tries all paths at the same time. Changes nothing.
 * @param once the keys of the paths whose silence is not repeated
 * @throws FailedError if a node or the API does not answer
 */
export async function readTrafficPaths(
  nodes: Nodes,
  kube: KubeApi,
  facts: Facts,
  recorded: readonly TrafficPath[] = [],
  once: ReadonlySet<string> = new Set(),
): Promise<TrafficPath[]> {
  const servers = serversOf(facts).map(({ name }) => name)
  const extensions = (await readExtensions(kube)).filter((one) => !isExcluded(facts, one))
  // Only one API server can be asked. The others connect from their own hosts.
  const fromServers = (servers.length > 1 ? servers : []).flatMap((fromNode) =>
    extensions.flatMap(({ kind, what, to, port }) => pathsFrom(fromNode, 'host')(kind, what, to, port)),
  )
  const found = await Promise.all([
    tryPairs(nodes, facts, uniquePairs([...chooseTrafficPaths(facts, recorded), ...fromServers]), once),
    tryIngresses(nodes.get(servers[0] ?? ''), kube, facts),
    Promise.all(extensions.map((one) => askExtension(kube, one))),
  ])
  return found.flat()
}
