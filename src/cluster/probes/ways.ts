/** The ways into and out of the cluster, tried from its nodes and pods. From the operator's machine: entrances.ts */

import type { KubeApi } from '../../access/kube/api.ts'
import type { KubePod } from '../../access/kube/facts.ts'
import type { Nodes } from '../../access/ssh/node.ts'
import type { Facts } from '../facts/facts.ts'
import { type Direction, policiesOf } from '../policies/verdict.ts'
import { askExtension, readExtensions } from './api-extensions.ts'
import { compareText, isServer, pickVaried, sourcesOf } from './choose-pairs.ts'
import { chooseEntrances } from './entrances.ts'
import type { Way } from './facts.ts'
import { tryIngresses } from './ingresses.ts'
import { peersOf } from './node-paths.ts'
import { type Pair, pair, podName } from './pairs.ts'
import { measure } from './reachability.ts'

type WayPair = Pair & Pick<Way, 'fromNode' | 'what'> & { way: Way['kind'] }

const [kubeletPort, apiPort] = [10250, 6443]
/** Longer than for pairs of pods, because a node may make a few hundred attempts at once. */
const attemptMs = 2_000

/** For each node the pod that stands for it: if possible one that no policy selects. ServiceLB's pods only pass packets on. */
function podOfEachNode(facts: Facts, pods: readonly KubePod[], direction: Direction): Map<string, KubePod> {
  const isSelected = (pod: KubePod) => policiesOf(facts.kube.policies, pod, direction).length > 0
  const ranked = pods
    .map((pod) => ({ pod, rank: `${isSelected(pod)} ${pod.hostPorts.length > 0} ${podName(pod)}` }))
    .toSorted((a, b) => compareText(b.rank, a.rank))
  // The last one of a node stays.
  return new Map(ranked.map(({ pod }) => [pod.node ?? '', pod]))
}

const serversOf = ({ nodes }: Facts): string[] =>
  Object.values(nodes).flatMap(({ name, unit }) => (unit.role === 'server' ? [name] : []))

/**
 * Pods to nodes, nodes to pods, and both to what clients outside connect to. Each of these is tried from its own node and
 * from the next one, because the rules differ. The same facts give the same pairs.
 */
export function chooseWays(facts: Facts): WayPair[] {
  const names = Object.keys(facts.nodes)
  const servers = serversOf(facts)
  const sources = podOfEachNode(facts, sourcesOf(facts), 'Egress')
  const answering = facts.kube.pods.filter((pod) => isServer(pod, facts))
  const destinations = podOfEachNode(facts, answering, 'Ingress')
  const fromHost = (fromNode: string, way: Way['kind'], what: string, to: string, port: number): WayPair[] => [
    { ...pair(`node:${fromNode}`, to, port), fromNode, way, what },
  ]
  const fromPod: typeof fromHost = (fromNode, way, what, to, port) => {
    const pod = sources.get(fromNode)
    return pod ? [{ ...pair(podName(pod), to, port), fromNode, way, what }] : []
  }
  const between = names.flatMap((name) => {
    const near = [name, ...peersOf(names, name)]
    return [
      ...near.flatMap((to) => fromPod(name, 'pod-to-node', `kubelet of ${to}`, `node:${to}`, kubeletPort)),
      ...servers.flatMap((to) => fromPod(name, 'pod-to-node', `API of ${to}`, `node:${to}`, apiPort)),
      ...near.flatMap((to) => {
        const pod = destinations.get(to)
        return pod ? fromHost(name, 'node-to-pod', podName(pod), podName(pod), pod.ports[0] ?? 0) : []
      }),
    ]
  })
  const entering = chooseEntrances(facts).flatMap(({ kind, what, to, port, node }) => {
    const near = node !== null && names.includes(node) ? [node, ...peersOf(names, node).slice(0, 1)] : names.slice(0, 2)
    return near.flatMap((name) => [fromHost, fromPod].flatMap((from) => from(name, kind, what, to, port)))
  })
  return uniquePairs([...between, ...entering])
}

const uniquePairs = <P extends Pair>(pairs: readonly P[]): P[] => [
  ...new Map(pairs.map((one) => [one.id, one])).values(),
]

/** How many of each kind are probed during a run. Each costs a node two attempts a second. */
const probedDuring = { 'host-port': 6, 'load-balancer': 4, 'pod-to-node': 3 } as const

/** The few ways that are probed all through a run. Ports are tried from nodes, which stay while pods restart. */
export function waysToFollow(facts: Facts): Pair[] {
  const all = chooseWays(facts).filter(({ way, from, port }) =>
    way === 'pod-to-node' ? port === kubeletPort : from.startsWith('node:'),
  )
  const isRemote = ({ to, fromNode }: WayPair) => !to.endsWith(`:${fromNode}`)
  return Object.entries(probedDuring).flatMap(([kind, count]) => {
    const ofKind = all.filter(({ way }) => way === kind)
    const candidates = (ofKind.some(isRemote) ? ofKind.filter(isRemote) : ofKind).map((one) => ({
      ...one,
      traits: [`from ${one.fromNode}`, one.to, `${one.port}`, `${one.to}:${one.port}`],
    }))
    return pickVaried(candidates, count).map(({ from, to, port }) => pair(from, to, port))
  })
}

/** One that fails is tried once more: a single lost packet must not decide. */
async function tryPairs(nodes: Nodes, facts: Facts, pairs: readonly WayPair[]): Promise<Way[]> {
  const tryOnce = async (some: readonly Pair[]) =>
    (await measure(nodes, some, facts, attemptMs)).map((one) => [pair(one.from, one.to, one.port).id, one] as const)
  const first = new Map(await tryOnce(pairs))
  const results = new Map([...first, ...(await tryOnce(pairs.filter(({ id }) => first.get(id)?.outcome !== 'ok')))])
  return pairs.flatMap(({ id, way: kind, from, fromNode, to, what, port }) => {
    const result = results.get(id)
    return result ? [{ kind, from, fromNode, to, what, address: result.address, port, outcome: result.outcome }] : []
  })
}

/**
 * Tries all ways at the same time. Changes nothing.
 * @throws FailedError if a node or the API does not answer
 */
export async function readWays(nodes: Nodes, kube: KubeApi, facts: Facts): Promise<Way[]> {
  const servers = serversOf(facts)
  const extensions = await readExtensions(kube)
  // Only one API server can be asked. The others connect from their own hosts.
  const fromServers = (servers.length > 1 ? servers : []).flatMap((fromNode) =>
    extensions.map(({ kind: way, what, to, port }) => ({ ...pair(`node:${fromNode}`, to, port), fromNode, way, what })),
  )
  const found = await Promise.all([
    tryPairs(nodes, facts, uniquePairs([...chooseWays(facts), ...fromServers])),
    tryIngresses(nodes.get(servers[0] ?? ''), kube, facts),
    Promise.all(extensions.map((one) => askExtension(kube, one))),
  ])
  return found.flat()
}
