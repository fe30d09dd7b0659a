import { copyOf } from '../copy.ts'
import { removeLink } from './k3s.ts'
import { due } from './schedule.ts'
import { type ClusterState, type GuardOfNode, isReached, type NodeState, type Table } from './state.ts'

const isCiliums = (name: string) => /^(cilium_\w+|lxc_health)$/.test(name)

/** Takes Cilium's chains out of a table, with the jumps into them. */
function withoutCilium(table: Table): void {
  const own = table.chains.filter(({ name }) => name.startsWith('CILIUM_')).map(({ name }) => name)
  for (const chain of table.chains)
    chain.rules = chain.rules.filter((rule) => !own.some((name) => rule.endsWith(`-j ${name}`)))
  table.chains = table.chains.filter(({ name }) => !own.includes(name))
}

/** A node that an agent cut off is heard again from now on. @returns whether it was cut off */
export function repairCut(state: ClusterState, node: NodeState): boolean {
  const cut = node.cutOffs.at(-1)
  if (cut?.toMs !== null) return false
  cut.toMs = state.nowMs
  return true
}

/** How long an operation arms a guard for (src/changes/guard/network-guards.ts). A renewal does not repeat it. */
export const guardMs = 120_000

/** After it has spared its node, a guard goes on looking (node-program/internal/host/cut_off.go). */
export const isWatching = (state: ClusterState, guard: GuardOfNode): boolean =>
  guard.state === 'spared' && state.nowMs < guard.firesAtMs + 30 * guardMs

/** The node loses its network from now on. */
export function beginCut(state: ClusterState, node: NodeState): void {
  node.cutOffs.push({ fromMs: state.nowMs, toMs: null })
  if (node.guard?.state === 'spared') due(state, `guard:${node.name}`, guardMs / 2 / state.pace)
}

/** What a boot makes of a guard that can stop the agent, before K3s starts (src/changes/guard/boot.sh). */
export function bootGuard(state: ClusterState, node: NodeState): void {
  const { guard } = node
  if (guard?.state === 'armed' || (guard && isWatching(state, guard))) {
    guard.state = !guard.holdsAgent ? 'gone' : guard.always ? 'fired' : 'armed'
    guard.firesAtMs = state.nowMs + (guard.state === 'armed' ? guardMs : 0)
    guard.saved = copyOf({ links: node.links, tables: node.tables, ipsets: node.ipsets, rules: node.rules })
    if (guard.state === 'fired') guard.did.push("hold Cilium's agent down")
    if (guard.state === 'armed') due(state, `guard:${node.name}`, guardMs / state.pace)
  }
  node.agentHeld = guard?.holdsAgent === true && guard.state === 'fired'
}

/** A guard that nobody has renewed looks whether its node is cut off. */
export function watchGuard(state: ClusterState, node: NodeState): void {
  const { guard } = node
  if (guard === null || !(guard.state === 'armed' || isWatching(state, guard))) return
  const isArmed = guard.state === 'armed'
  if (!isArmed && isReached(node)) return
  const atMs = isArmed ? guard.firesAtMs : (node.cutOffs.at(-1)?.fromMs ?? 0) + guardMs / 2
  if (state.nowMs < atMs) due(state, `guard:${node.name}`, (atMs - state.nowMs) / state.pace)
  else if (isReached(node) && !guard.always) guard.state = 'spared'
  else fire(state, node, Object.assign(guard, { firesAtMs: atMs }))
}

/** The node's network as it was saved (src/changes/guard/restore.sh). */
function fire(state: ClusterState, node: NodeState, guard: GuardOfNode): void {
  guard.state = 'fired'
  if (repairCut(state, node)) guard.did.push('set eth0 up')
  const { saved, tables, holdsAgent } = guard
  if (holdsAgent) {
    node.agentHeld = true
    guard.did.push("hold Cilium's agent down")
    const agent = state.cilium.agents[node.name]
    if (agent) agent.ready = false
    // Where it carries pods already, its links stay; those of pods always do.
    if (!saved.links.some(({ name }) => name === 'cilium_host')) {
      for (const { name } of node.links)
        if (isCiliums(name) && !saved.links.some((link) => link.name === name)) removeLink(node, name)
      for (const table of node.tables) withoutCilium(table)
    }
    node.rules = node.rules.filter((rule) => saved.rules.includes(rule) || !rule.includes('/0xf00 lookup 200'))
  }
  for (const name of tables.map((one) => one.split(' ')[1])) {
    const before = saved.tables.find((table) => table.name === name)
    if (!before) continue
    guard.did.push(`put the table ${name} back`)
    node.tables = node.tables.map((table) => (table.name === name ? structuredClone(before) : table))
    for (const set of saved.ipsets)
      if (!node.ipsets.some((one) => one.name === set.name)) node.ipsets.push(structuredClone(set))
  }
}
