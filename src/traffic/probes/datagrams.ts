/** Tries UDP on the chosen paths. No server gets a datagram: it is counted and dropped before. */
import { randomBytes } from 'node:crypto'
import type { Node, Nodes } from '../../access/ssh/node.ts'
import { probePaceOf } from '../../cluster/host/pace.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { chooseDatagrams, type DatagramPath } from './choose-datagrams.ts'
import type { Datagrams } from './facts.ts'
import { locate, overIpv6, pair, pairId } from './pairs.ts'
import { attemptsOfRounds, copies } from './repeats.ts'
import { askProbe } from './requests.ts'

const usualTimeoutMs = 20_000
/** How long the pods count, if nobody asks for the count. */
const countingMs = 3 * usualTimeoutMs

interface Place {
  node: string
  netns: string
}

/** A path, where its ends are now, and the 16 characters with which each of its datagrams begins. */
type Located = ReturnType<typeof located>[number]

/** Paths with an end that does not exist now are left out. */
function located(paths: readonly DatagramPath[], facts: Facts, token: string) {
  const pairs = paths.flatMap(({ from, to, port, receivers, ipv6 }) => [
    ipv6 ? overIpv6(pair(from, to, port)) : pair(from, to, port),
    ...receivers.map(({ pod }) => pair(pod, pod, 0)),
  ])
  const places = new Map(
    [...locate(pairs, facts)].flatMap(([node, targets]) => targets.map((one) => [one.id, { ...one, node }] as const)),
  )
  let count = 0
  return paths.flatMap((path) => {
    const source = places.get(pairId(path))
    const sinks = path.receivers.flatMap(({ pod }) => places.get(pair(pod, pod, 0).id) ?? [])
    const marks = path.sentBytes.map((bytes) => ({ bytes, mark: `${token}${(count++).toString(16).padStart(4, '0')}` }))
    return source && sinks.length === path.receivers.length ? [{ path, source, sinks, marks }] : []
  })
}

type How = { mode: 'read'; timeoutMs: number }

/** Asks each node about its own. */
async function onNodes<Own extends { node: string }, Said>(
  nodes: Nodes,
  facts: Facts,
  all: readonly Own[],
  ask: (node: Node, own: Own[], how: How) => Promise<Said[]>,
): Promise<Said[]> {
  const answers = [...Map.groupBy(all, ({ node }) => node)].map(([name, own]) =>
    ask(nodes.get(name), own, { mode: 'read', timeoutMs: usualTimeoutMs * probePaceOf(facts, name) }),
  )
  return (await Promise.all(answers)).flat()
}

const placeText = ({ node, netns }: Place): string => `${node} ${netns}`

function sinksOf(all: readonly Located[]): (Place & { marks: string[] })[] {
  const wanted = all.flatMap(({ sinks, marks }) => sinks.map((sink) => ({ ...sink, marks })))
  return [...Map.groupBy(wanted, placeText).values()].flatMap((group) => {
    const marks = group.flatMap((one) => one.marks.map(({ mark }) => mark))
    return group.slice(0, 1).map(({ node, netns }) => ({ node, netns, marks }))
  })
}

/** @param count of each size */
async function tryFamily(nodes: Nodes, facts: Facts, isIpv6: boolean, paths: readonly DatagramPath[], count: number) {
  const token = randomBytes(6).toString('hex')
  const all = located(paths, facts, token)
  const counting = sinksOf(all)
  const expecting = await onNodes(nodes, facts, counting, async (node, own, how) => {
    const request = { token, forMs: countingMs, isIpv6, sinks: own.map(({ netns, marks }) => ({ netns, marks })) }
    const answer = await askProbe(node, 'expect-datagrams', request, how)
    return answer.expecting.map((netns) => placeText({ node: node.name, netns }))
  })
  const sending = all
    .filter(({ sinks }) => sinks.every((sink) => expecting.includes(placeText(sink))))
    .map((one) => ({ ...one, node: one.source.node }))
  const sent = await onNodes(nodes, facts, sending, async (node, own, how) => {
    const sources = own.map(({ source: { netns, address }, path: { id, port }, marks }) => ({
      target: { id, netns, address, port, kind: 'udp' },
      datagrams: copies(marks, count).flat(),
    }))
    return (await askProbe(node, 'send-datagrams', { sources }, how)).sent
  })
  const countOn = async (node: Node, _own: unknown, how: How) =>
    (await askProbe(node, 'count-datagrams', { token }, how)).counted
  const counts = await onNodes(nodes, facts, counting, countOn)
  const counted = Map.groupBy(counts, ({ mark }) => mark)
  return all.map(({ path, source, sinks, marks }): Datagrams => {
    const countsOf = (mark: string) => counted.get(mark) ?? []
    const isKnown = marks.every(({ mark }) => sent.includes(mark) && countsOf(mark).length >= sinks.length)
    const arrived = marks.filter(({ mark }) => countsOf(mark).some(({ packets }) => packets > 0))
    return { ...path, address: source.address, arrivedBytes: isKnown ? arrived.map(({ bytes }) => bytes) : null }
  })
}

async function tryRound(
  nodes: Nodes,
  facts: Facts,
  paths: readonly DatagramPath[],
  count: number,
): Promise<Datagrams[]> {
  const families = Map.groupBy(paths, ({ ipv6 }) => ipv6 === true)
  return (await Promise.all([...families].map(([isIpv6, own]) => tryFamily(nodes, facts, isIpv6, own, count)))).flat()
}

/**
 * A size counts as lost only if that repeats.
 * @throws FailedError if a node does not answer
 */
export async function tryDatagrams(nodes: Nodes, facts: Facts, paths: readonly DatagramPath[]): Promise<Datagrams[]> {
  const [first, ...later] = attemptsOfRounds
  let all = await tryRound(nodes, facts, paths, first)
  for (const count of later) {
    const lossy = all.flatMap((one) => {
      const sentBytes = one.sentBytes.filter((bytes) => one.arrivedBytes?.includes(bytes) === false)
      return sentBytes.length === 0 ? [] : { ...one, sentBytes }
    })
    const again = new Map(
      (await tryRound(nodes, facts, lossy, count)).map(({ id, arrivedBytes }) => [id, arrivedBytes]),
    )
    all = all.map((one) => {
      const both = [...(one.arrivedBytes ?? []), ...(again.get(one.id) ?? [])]
      const isKnown = one.arrivedBytes !== null && again.get(one.id) !== null
      return { ...one, arrivedBytes: isKnown ? one.sentBytes.filter((bytes) => both.includes(bytes)) : null }
    })
  }
  return all
}

export const readDatagrams = (nodes: Nodes, facts: Facts): Promise<Datagrams[]> =>
  tryDatagrams(nodes, facts, chooseDatagrams(facts))
