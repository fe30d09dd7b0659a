import { cached } from '../../src/base/cached.ts'
import type { ClusterState, NodeState } from './cluster/state.ts'

const isTheirs = cached((text) => /mine|MINE|192\.0\.2\.|0x17|REDIRECT/.test(text))

function theirLines({ chains }: NodeState['tables'][number]): string[] {
  const lines: string[] = []
  for (const { name, rules } of chains) {
    const isTheirChain = isTheirs(name)
    if (isTheirChain) lines.push(name)
    for (const rule of rules) if (isTheirChain || isTheirs(rule)) lines.push(`${name} ${rule}`)
  }
  return lines
}

/** Rules, chains, sets, links, routes and files that neither Kubernetes nor a CNI made, in their order, as one text. */
export function foreignOf(node: NodeState): string {
  return JSON.stringify([
    node.tables.map((table) => [table.name, theirLines(table)]),
    node.ipsets.filter(({ name }) => isTheirs(name)),
    node.links.filter(({ name }) => name === 'eth0' || name === 'lo' || isTheirs(name)),
    node.routes.filter((route) => isTheirs(route) || route.startsWith('default')),
    node.rules.filter((rule) => !rule.includes('0xf00')),
    node.files['/etc/mine.conf'],
    // Cilium may put another CNI's configuration aside, and gives it back.
    node.files['/etc/cni/net.d/99-mine.conf'] ?? node.files['/etc/cni/net.d/99-mine.conf.cilium_bak'],
  ])
}

const ofOriginals = new WeakMap<NodeState, string>()

/** What is not as it was when the node booted; null: everything is. */
export function foreignChanged(before: ClusterState, node: NodeState): string | null {
  const original = before.nodes[node.name]
  if (!original) return null
  const [was, is] = [ofOriginals.get(original) ?? foreignOf(original), foreignOf(node)]
  ofOriginals.set(original, was)
  return was === is ? null : `${node.name}: ${was} became ${is}`
}
