/** What is going to happen, and which servers can answer now. */
import { between } from '../random.ts'
import { type ClusterState, isReached, type NodeState, type WorldEvent } from './state.ts'

export const electionMs = 1_500

export function schedule(state: ClusterState, event: WorldEvent): void {
  state.lastId += 1
  const { events } = state
  let [at, end] = [0, events.length]
  while (at < end) {
    const middle = (at + end) >> 1
    if (events[middle].atMs > event.atMs) end = middle
    else at = middle + 1
  }
  events.splice(at, 0, event)
}

/** Has something happen after a while, unless it is on its way already. */
export function due(state: ClusterState, key: string, fromMs: number, toMs = fromMs): void {
  if (state.pending[key]) return
  state.pending[key] = true
  const tookMs = state.large?.tookMs[key.split(':')[0]] ?? Math.round(between(state, fromMs, toMs) * state.pace)
  schedule(state, { kind: 'due', key, atMs: state.nowMs + tookMs })
}

export const servers = (state: ClusterState): NodeState[] =>
  Object.values(state.nodes).filter((node) => node.role === 'server')

/** Its etcd process runs and is connected. */
export const memberVotes = (state: ClusterState, node: NodeState): boolean =>
  isReached(node) &&
  !node.etcdCutOff &&
  node.etcdSinceMs !== null &&
  state.nowMs - node.etcdSinceMs >= electionMs &&
  state.nowMs >= node.etcdLagsUntilMs

export const votingMembers = (state: ClusterState): NodeState[] =>
  servers(state).filter((node) => memberVotes(state, node))

export const memberCount = (state: ClusterState): number => servers(state).length + (state.hasDeadMember ? 1 : 0)

export const hasQuorum = (state: ClusterState): boolean =>
  votingMembers(state).length > Math.floor(memberCount(state) / 2)

/** Servers whose API answers: active, and etcd has a quorum that they are part of. */
export function apiServers(state: ClusterState): NodeState[] {
  // In one pass: every event asks.
  const active: NodeState[] = []
  let lead = state.hasDeadMember ? -1 : 0
  for (const name in state.nodes) {
    const node = state.nodes[name]
    if (node.role !== 'server') continue
    const votes = memberVotes(state, node)
    lead += votes ? 1 : -1
    if (votes && node.unit.phase === 'active') active.push(node)
  }
  return lead > 0 ? active : []
}
