/** Each direction between two nodes: whether large packets pass, and if nothing does, whether the tunnel's port is open. */

import type { Nodes } from '../../access/ssh/node.ts'
import { probePaceOf } from '../../cluster/host/pace.ts'
import { wireguardPort } from '../../cluster/values/like-flannel.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { DatagramPath } from './choose-datagrams.ts'
import type { StatePair } from './choose-for-each-pod.ts'
import { tryDatagrams } from './datagrams.ts'
import type { largeResults, ProbedState } from './facts.ts'
import { peersOf } from './node-paths.ts'
import { locate, type Target } from './pairs.ts'
import { attemptsOfRounds } from './repeats.ts'
import { askProbe } from './requests.ts'
import { looksLikeHttp } from './spared.ts'

type LargeResult = (typeof largeResults)[number]
export type LargePath = ProbedState['large'][number]

const pairsPerPath = 2
const largeTimeoutMs = 30_000

export const hasPassed = ({ results }: LargePath): boolean => results.some(({ result }) => result === 'passed')

/** Results by the id of a target. */
export async function sendLarge(nodes: Nodes, facts: Facts, all: ReadonlyMap<string, readonly Target[]>) {
  const found = new Map<string, LargeResult>()
  async function sendFrom([node, targets]: [string, readonly Target[]]): Promise<void> {
    const how = { mode: 'read', timeoutMs: largeTimeoutMs * probePaceOf(facts, node) } as const
    // Its server sees each attempt, so a round has only one.
    for (const _round of attemptsOfRounds) {
      const left = targets.filter(({ id }) => (found.get(id) ?? 'stuck') === 'stuck')
      if (left.length === 0) break
      const { results } = await askProbe(nodes.get(node), 'large-packets', { targets: left }, how)
      for (const { id, result } of results) found.set(id, result)
    }
  }
  await Promise.all([...all].map(sendFrom))
  return found
}

/** Through pairs that connect. Their servers see these connections. */
async function throughPairs(nodes: Nodes, facts: Facts, connecting: readonly StatePair[]): Promise<LargePath[]> {
  const names = Object.keys(facts.nodes)
  // Pods first: the node itself uses the same tunnel and will do if there are none. Then web servers, which expect strangers.
  const rank = (one: StatePair) => 2 * Number(one.from.startsWith('node:')) + Number(!looksLikeHttp(facts, one))
  const byDirection = Map.groupBy(connecting, ({ fromNode, toNode }) => `${fromNode} ${toNode}`)
  const paths = names.flatMap((fromNode) =>
    peersOf(names, fromNode).map((toNode) => {
      const pairs = byDirection.get(`${fromNode} ${toNode}`) ?? []
      return { fromNode, toNode, pairs: pairs.toSorted((a, b) => rank(a) - rank(b)).slice(0, pairsPerPath) }
    }),
  )
  const pairs = paths.flatMap((one) => one.pairs)
  const results = await sendLarge(nodes, facts, locate(pairs, facts))
  return paths.map(({ pairs, ...direction }) => ({
    ...direction,
    results: pairs.map(({ id, from, to, port }) => ({ from, to, port, result: results.get(id) ?? 'unknown' })),
  }))
}

/** A node's own address in the pods' range. Packets to it take the pods' way. */
const routerOf = ({ nodes }: Facts, name: string): string | undefined =>
  nodes[name]?.network.links
    .find((link) => link.name === 'cilium_host')
    ?.addresses.find((address) => !address.includes(':'))
    ?.split('/')[0]

/** Where no pair has told, one node pings the other. That needs no pod. */
async function withPings(nodes: Nodes, facts: Facts, paths: readonly LargePath[]): Promise<LargePath[]> {
  const idOf = ({ fromNode, toNode }: LargePath) => `${fromNode}>${toNode}`
  const pings = paths.flatMap((path) => {
    const address = path.results.every(({ result }) => result === 'unknown') && routerOf(facts, path.toNode)
    return address ? { node: path.fromNode, id: idOf(path), netns: '-', address, port: 0, kind: 'ping' as const } : []
  })
  const byNode = [...Map.groupBy(pings, ({ node }) => node)].map(
    ([node, own]) => [node, own.map(({ node: _, ...target }) => target)] as const,
  )
  const found = await sendLarge(nodes, facts, new Map(byNode))
  return paths.map((path) => {
    const result = found.get(idOf(path))
    const ping = result && { from: `node:${path.fromNode}`, to: `node:${path.toNode}`, port: 0, result }
    return ping ? { ...path, results: [...path.results, ping] } : path
  })
}

/** The UDP port at which pods' packets arrive on a node. null: they are routed as they are. */
function tunnelPortOf({ kube }: Facts): number | null {
  const config = kube.cilium.config ?? {}
  if (config['enable-wireguard'] === 'true') return wireguardPort
  if (config['routing-mode'] === 'native' || config['enable-ipsec'] === 'true') return null
  return Number(config['tunnel-port']) || (config['tunnel-protocol'] === 'geneve' ? 6081 : 8472)
}

/** A connection needs both directions, so only a datagram that the other node counts can tell which one is closed. */
async function tryTunnels(nodes: Nodes, facts: Facts, large: readonly LargePath[]): Promise<ProbedState['tunnels']> {
  const port = tunnelPortOf(facts)
  const silent = large.filter(({ results }) => results.every(({ result }) => result === 'unknown'))
  if (port === null || silent.length === 0) return undefined
  const ends = silent.flatMap(({ fromNode, toNode }) => [
    [fromNode, toNode],
    [toNode, fromNode],
  ])
  const directions = new Map(
    ends.map(([fromNode = '', toNode = '']) => [`${fromNode}>${toNode}`, { fromNode, toNode }]),
  )
  const paths = [...directions].map(([id, { fromNode, toNode }]): DatagramPath => {
    const [from, to] = [`node:${fromNode}`, `node:${toNode}`]
    const receivers = [{ pod: to, node: toNode, port }]
    return { id, kind: 'host-port', from, fromNode, to, what: to, port, receivers, sentBytes: [32] }
  })
  const tried = await tryDatagrams(nodes, facts, paths)
  return tried.flatMap(({ id, arrivedBytes }) => {
    const direction = directions.get(id)
    return direction && arrivedBytes ? { ...direction, port, isOpen: arrivedBytes.length > 0 } : []
  })
}

/** @param connecting pairs that may get a message of 6,000 bytes */
export async function tryDirections(
  nodes: Nodes,
  facts: Facts,
  connecting: readonly StatePair[],
): Promise<Pick<ProbedState, 'large' | 'tunnels'>> {
  const large = await withPings(nodes, facts, await throughPairs(nodes, facts, connecting))
  const tunnels = await tryTunnels(nodes, facts, large)
  return { large, ...(tunnels && { tunnels }) }
}
