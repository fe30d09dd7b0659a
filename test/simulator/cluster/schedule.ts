/** What is going to happen, and which servers can answer now. */
import { between } from '../random.ts'
import { type ClusterState, isReached, type NodeState, type WorldEvent } from './state.ts'

export const electionMs = 1_500

type NewEvent = WorldEvent extends infer Event ? (Event extends WorldEvent ? Omit<Event, 'id'> : never) : never

export function schedule(state: ClusterState, event: NewEvent): void {
  state.lastId += 1
  const whole = { ...event, id: state.lastId } as WorldEvent
  let at = state.events.length
  while (at > 0 && (state.events[at - 1]?.atMs ?? 0) > whole.atMs) at -= 1
  state.events.splice(at, 0, whole)
}

/** Has something happen after a while, unless it is on its way already. */
export function due(state: ClusterState, key: string, fromMs: number, toMs = fromMs): void {
  if (state.pending[key]) return
  state.pending[key] = true
  schedule(state, { kind: 'due', key, atMs: state.nowMs + Math.round(between(state, fromMs, toMs) * state.pace) })
}

export const servers = (state: ClusterState): NodeState[] =>
  Object.values(state.nodes).filter((node) => node.role === 'server')

/** Its etcd process runs and is connected. */
export const memberVotes = (state: ClusterState, node: NodeState): boolean =>
  isReached(node) &&
  node.etcdSinceMs !== null &&
  state.nowMs - node.etcdSinceMs >= electionMs &&
  state.nowMs >= node.etcdLagsUntilMs

export const votingMembers = (state: ClusterState): NodeState[] =>
  servers(state).filter((node) => memberVotes(state, node))

export const hasQuorum = (state: ClusterState): boolean =>
  votingMembers(state).length > Math.floor(servers(state).length / 2)

/** Servers whose API answers: active, and etcd has a quorum that they are part of. */
export const apiServers = (state: ClusterState): NodeState[] =>
  hasQuorum(state) ? votingMembers(state).filter((node) => node.unit.phase === 'active') : []
