/** The one rule for which nodes go together. Pure. src/moves/waves/ applies it while a run goes on. */
import type { KubeFacts } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { PlanningContext, Wave } from './declare.ts'

type Cluster = Pick<Inventory, 'nodes' | 'canary' | 'lifeboat'>

export interface WaveRule extends Cluster {
  mostAgents: number
  mostServers: number
}

/** What a wave may have in every cluster. */
const fewAgents = 4

const countOf = ({ nodes }: Cluster, role: string): number => nodes.filter((node) => node.role === role).length

/** With a share of the agents, a step takes about as long on 250 nodes as on 100. Servers go one by one (P4). */
export function waveRule({ nodes, canary, lifeboat }: Cluster, limit = Number.POSITIVE_INFINITY): WaveRule {
  const cluster = { nodes, canary, lifeboat }
  const share = Math.max(fewAgents, Math.ceil(countOf(cluster, 'agent') / 3))
  return { ...cluster, mostAgents: Math.min(share, limit), mostServers: 1 }
}

/** For each Service, the nodes that have its ready pods. No order can help a Service that is on one node, so it is left out. */
export function serviceHosts({ pods, services }: Pick<KubeFacts, 'pods' | 'services'>): string[][] {
  const serving = Map.groupBy(
    pods.filter(({ ready, terminating }) => ready && !terminating),
    ({ namespace }) => namespace,
  )
  return services
    .map((service) => podsBehind(serving.get(service.namespace) ?? [], service).flatMap(({ node }) => node ?? []))
    .map((nodes) => [...new Set(nodes)])
    .filter((nodes) => nodes.length > 1)
}

/**
 * The nodes that go next: the canary first, then agents, then servers, the lifeboat last. Waves grow with what has come through:
 * 1, 2, 8, 32. A node waits for a later wave if this one would then have all hosts of a Service.
 * @param hosts see serviceHosts
 */
export function nextWave(
  { nodes, canary, lifeboat, mostAgents, mostServers }: WaveRule,
  left: readonly string[],
  doneCount: number,
  hosts: readonly (readonly string[])[],
): string[] {
  const servers = new Set(nodes.filter(({ role }) => role === 'server').map(({ name }) => name))
  const rankOf = (name: string) => (name === lifeboat ? 3 : name === canary ? 0 : servers.has(name) ? 2 : 1)
  const firstRank = Math.min(...left.map(rankOf))
  const size = Math.min(Math.max(1, 3 * doneCount - 1), firstRank === 2 ? mostServers : mostAgents)
  const wave = new Set<string>()
  for (const name of left.filter((one) => rankOf(one) === firstRank)) {
    if (wave.size === size) break
    if (!hosts.some((some) => some.every((host) => host === name || wave.has(host)))) wave.add(name)
  }
  return [...wave]
}

/** All waves of these nodes, if the cluster stays as it is. */
export function allWaves(
  rule: WaveRule,
  names: readonly string[],
  doneCount: number,
  hosts: readonly (readonly string[])[],
): string[][] {
  const found: string[][] = []
  for (let left = names; left.length > 0;) {
    const wave = nextWave(rule, left, doneCount + names.length - left.length, hosts)
    found.push(wave)
    left = left.filter((name) => !wave.includes(name))
  }
  return found
}

/**
 * Waves that have steps of their own. Every resume must find the same ids, so they follow from the inventory's nodes alone. A step
 * splits its wave further when it runs.
 */
export function numberedWaves(rule: WaveRule): Wave[] {
  const names = rule.nodes.map(({ name }) => name)
  return allWaves(rule, names, 0, []).map((nodes, at) => ({ number: at + 1, nodes }))
}

/** For moves that restart pods, and people's runbooks: at most four nodes, and never more servers than etcd can do without. */
export function waves({ inventory }: Pick<PlanningContext, 'inventory'>): Wave[] {
  const spare = Math.max(1, Math.floor((countOf(inventory, 'server') - 1) / 2))
  return numberedWaves({ ...waveRule(inventory, fewAgents), mostServers: Math.min(spare, fewAgents) })
}
