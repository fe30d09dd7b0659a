/** etcd's health and quorum. A run and its rollback both ask here, so they never judge the same cluster differently. Pure. */
import type { NodeFacts } from '../../model/facts/facts.ts'
import { type Member, memberText } from './members.ts'

type Node = Pick<NodeFacts, 'name' | 'etcd'>

export const isMember = ({ etcd }: Node): boolean => etcd?.initialized === true
export const votes = ({ etcd }: Node): boolean => etcd?.hasLeader === true && !etcd.isLearner
const peersOf = ({ etcd }: Node): number => etcd?.activePeers ?? 0

export interface EtcdState {
  /** The number of voting members in etcd's list. If no server has given the list, the number of servers. */
  size: number
  isListed: boolean
  /** How many running members etcd has beyond its quorum. 0: a restart of one takes it below. Negative: it has no quorum. */
  spare: number
  /** The voting members that belong to none of the servers. */
  strays: Member[]
  /** How many voting members no healthy member is connected to. */
  unreached: number
  /** The server whose member needs repair first. null: each one that answers has a leader, votes, and is connected to the others. */
  sick: { server: string; says: string } | null
}

export const lostContact = (server: string): string => `etcd on ${server} has lost contact with the other servers`

export const deadMember = {
  says: (member: Member): string => `etcd has a dead member, ${memberText(member)}`,
  page: 'docs/recovery.md#etcd-has-a-dead-member',
}

/** What a restart does while `spare` is 0. */
export const belowQuorum = { says: 'restart of a server takes etcd below its quorum', apiDownMs: 60_000 }

/** A member that is cut off lowers the others' counts of peers too. So what a member says of itself comes first. */
function sickest(servers: readonly Node[]): EtcdState['sick'] {
  const sick = ({ name }: Node, what: string) => ({ server: name, says: `etcd on ${name} ${what}` })
  const silent = servers.find(({ etcd }) => typeof etcd?.hasLeader !== 'boolean')
  if (silent) return sick(silent, 'does not answer')
  const server = servers.find(({ etcd }) => !etcd?.hasLeader)?.name
  if (server !== undefined) {
    const noQuorum = `etcd has no quorum, so its member on ${server} has no leader`
    return { server, says: servers.some(votes) ? lostContact(server) : noQuorum }
  }
  const learner = servers.find(({ etcd }) => etcd?.isLearner)
  if (learner) return sick(learner, 'is a learner and does not vote')
  const [fewest, others] = [Math.min(...servers.map(peersOf)), servers.length - 1]
  const cutOff = servers.find((node) => peersOf(node) === fewest && fewest < others)
  return cutOff ? sick(cutOff, `is connected to ${fewest} of ${others} peers`) : null
}

/**
 * Read from each member, because the API reports late. null: no node that answers has etcd.
 * @param nodes those that answer
 * @param servers the names of all servers, also of those that do not answer
 */
export function etcdState(nodes: readonly Node[], servers: readonly string[]): EtcdState | null {
  if (!nodes.some(isMember)) return null
  const answering = nodes.filter(({ name }) => servers.includes(name))
  const silent = servers.filter((server) => !answering.some(({ name }) => name === server))
  const voters = answering.filter(votes)
  const [listed] = voters
    .flatMap(({ etcd }) => (etcd?.members ? [etcd.members.filter(({ isLearner }) => !isLearner)] : []))
    .sort((a, b) => b.length - a.length)
  const size = listed?.length ?? servers.length
  // K3s names a member after its node, with eight random digits: pkg/etcd/etcd.go.
  const isOfServer = ({ name }: Member) =>
    answering.some(({ etcd }) => etcd?.memberName === name) || silent.includes(name.replace(/-[0-9a-f]{8}$/, ''))
  const reached = voters.map((voter) => peersOf(voter) + 1)
  // A member that was not read counts if every voter is connected to it.
  const connected = answering.filter(peersOf).length
  const unread =
    voters.length > 0 && connected > 0 ? Math.min(size - answering.length, Math.min(...reached) - connected) : 0
  return {
    size,
    isListed: listed !== undefined,
    spare: voters.length + Math.max(0, unread) - (Math.floor(size / 2) + 1),
    strays: listed?.filter((member) => !isOfServer(member)) ?? [],
    unreached: Math.max(0, size - Math.max(0, ...reached)),
    sick: sickest(answering),
  }
}
