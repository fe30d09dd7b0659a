/** Egress from the cluster: a pod knocks at a machine outside, and the nodes are the control. docs/reference/probes.md#ways-out */
import ipaddr from 'ipaddr.js'
import type { KubePod } from '../../access/kube/facts.ts'
import type { Nodes } from '../../access/ssh/node.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { policyVerdict } from '../../cluster/policies/verdict.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { inFamilyOf } from '../../model/facts/ipv6.ts'
import type { AttemptClass } from './attempts.ts'
import { enforcerOf } from './candidates.ts'
import type { Egress } from './facts.ts'
import { nextNode } from './node-paths.ts'
import { type Pair, pair, pairId, uniquePairs } from './pairs.ts'
import { measureConfirmed } from './reachability.ts'
import { podOfEachNode, sourcesOf } from './representatives.ts'

export type EgressPath = Omit<Egress, 'outcome' | 'control'>

const dnsPort = 53

/** Not `linkLocal`: a cloud has its metadata there. */
const privateRanges = ['private', 'carrierGradeNat', 'uniqueLocal']

export function reachOf(address: string): 'private' | 'public' | 'special' {
  const range = ipaddr.isValid(address) ? ipaddr.parse(address).range() : 'invalid'
  return privateRanges.includes(range) ? 'private' : range === 'unicast' ? 'public' : 'special'
}

export function egressFrom(pod: KubePod, address: string, port: number): EgressPath {
  const [from, fromNode] = [namespacedName(pod), pod.node ?? '']
  return { from, fromNode, to: `external:${address}`, address, port, ...(address.includes(':') && { ipv6: true }) }
}

export function mayKnock(facts: Facts, pod: KubePod, { address, port, ...path }: EgressPath): boolean {
  const flow = { from: { kind: 'pod', pod }, to: { kind: 'address', address }, port, protocol: 'TCP' } as const
  return policyVerdict(inFamilyOf(facts, path).kube, flow, enforcerOf(facts)).allowed !== false
}

/** Its gateway and its first DNS server, unless they are public or a part of the cluster. */
function machinesOf({ network, host }: NodeFacts, ofCluster: ReadonlySet<string | null>): string[] {
  const isFit = (address: string) => !address.includes(':') && reachOf(address) === 'private' && !ofCluster.has(address)
  const gateways = network.routes.flatMap((route) => /^default via (\S+) dev (?!.* table )/.exec(route)?.[1] ?? [])
  return [...new Set([gateways, host.nameServers ?? []].flatMap((addresses) => addresses.find(isFit) ?? []))]
}

/** From a pod on each node to the machines that this node uses. They need no baseline. Pure. */
export function egressOfNodes(facts: Facts): EgressPath[] {
  const { nodes, services } = facts.kube
  const ofCluster = new Set([
    ...nodes.map(({ internalIp }) => internalIp),
    ...services.flatMap(({ clusterIp, addresses = [] }) => [clusterIp, ...addresses]),
  ])
  return [...podOfEachNode(facts, sourcesOf(facts), 'Egress')].flatMap(([name, pod]) => {
    const node = facts.nodes[name]
    const paths = node ? machinesOf(node, ofCluster).map((address) => egressFrom(pod, address, dnsPort)) : []
    return paths.filter((path) => mayKnock(facts, pod, path))
  })
}

/** A refusal shows that the way to the machine and back is open. */
export const isReached = (outcome: AttemptClass | undefined): boolean => outcome === 'ok' || outcome === 'refused'

/** Whether the pod gets as far as a node does. A firewall on the way may refuse only the pod. */
export const egressAnswers = ({ outcome, control }: Pick<Egress, 'outcome' | 'control'>): boolean =>
  outcome === 'ok' || (outcome === 'refused' && control === 'refused')

/**
 * The nodes knock only where a pod was not accepted. If they get further, the pod tries again: the server may have just come back.
 * @throws FailedError if a node does not answer
 */
export async function readEgress(nodes: Nodes, facts: Facts, paths: readonly EgressPath[]): Promise<Egress[]> {
  const names = Object.keys(facts.nodes)
  const ofPod = ({ from, to, port }: EgressPath): Pair => pair(from, to, port)
  const controlsOf = ({ fromNode, to, port }: EgressPath): Pair[] =>
    [fromNode, nextNode(names, fromNode)].map((name) => pair(`node:${name}`, to, port))
  async function outcomesOf(pairs: readonly Pair[]): Promise<Map<string, AttemptClass>> {
    const tried = await measureConfirmed(nodes, uniquePairs(pairs), facts, { isAnswer: isReached })
    return new Map(tried.map((one) => [pairId(one), one.outcome]))
  }

  const first = await outcomesOf(paths.map(ofPod))
  const tried = paths.map((path): Egress => ({ ...path, outcome: first.get(ofPod(path).id) ?? 'no-netns' }))
  const isDoubted = ({ outcome }: Egress) => outcome !== 'ok' && outcome !== 'no-netns'
  const controls = await outcomesOf(tried.filter(isDoubted).flatMap(controlsOf))
  const controlled = tried.map((egress): Egress => {
    const all = isDoubted(egress) ? controlsOf(egress).flatMap(({ id }) => controls.get(id) ?? []) : []
    const control = all.find(isReached) ?? all[0]
    return control === undefined ? egress : { ...egress, control }
  })
  const last = await outcomesOf(controlled.filter((one) => isReached(one.control) && !egressAnswers(one)).map(ofPod))
  return controlled.map((egress) => ({ ...egress, outcome: last.get(ofPod(egress).id) ?? egress.outcome }))
}
