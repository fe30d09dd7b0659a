/** Tries UDP on the chosen paths. No server gets a datagram: see datagrams.sh. */
import { randomBytes } from 'node:crypto'
import type { Nodes } from '../../access/ssh/node.ts'
import { mustRun } from '../../access/ssh/run.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Facts } from '../facts/facts.ts'
import { probePaceOf } from '../host/pace.ts'
import { chooseDatagrams, type DatagramPath } from './choose-datagrams.ts'
import type { Datagrams } from './facts.ts'
import { locate, overIpv6, pair, pairId } from './pairs.ts'

const script = shellFile(import.meta.url, './datagrams.sh')

/** Two of them are less than the minute for which the pods count. */
const usualTimeoutMs = 20_000

/** As nft names it. */
type Family = 'ip' | 'ip6'

interface Place {
  node: string
  netns: string
}

/** A path, where its ends are now, and the 16 characters with which each of its datagrams begins. */
interface Located {
  path: DatagramPath
  source: Place & { address: string }
  sinks: Place[]
  marks: { mark: string; bytes: number }[]
}

const hex = (mark: string): string => Buffer.from(mark).toString('hex')

/** Paths with an end that does not exist now are left out. */
function located(paths: readonly DatagramPath[], facts: Facts, token: string): Located[] {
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

/** Gives each node its lines. Returns what they print, each line with its node's name in front. */
async function onNodes(
  nodes: Nodes,
  facts: Facts,
  args: [mode: string, token: string, family: Family],
  lines: readonly (readonly [string, string])[],
) {
  const said = await Promise.all(
    [...Map.groupBy(lines, ([node]) => node)].map(async ([node, own]) => {
      const stdin = own.map(([, line]) => `${line}\n`).join('')
      const argv = ['bash', '-c', script, 'datagrams', ...args] as const
      const timeoutMs = usualTimeoutMs * probePaceOf(facts, node)
      const { stdout } = await mustRun(nodes.get(node), { argv, mode: 'read', stdin, timeoutMs })
      return stdout.split('\n').map((line) => `${node} ${line}`)
    }),
  )
  return said.flat()
}

function sinkLines(all: readonly Located[]): [node: string, line: string][] {
  const wanted = all.flatMap(({ sinks, marks }) => sinks.map((sink) => ({ ...sink, marks })))
  return [...Map.groupBy(wanted, ({ node, netns }) => `${node} ${netns}`).values()].flatMap((group) => {
    const marks = group.flatMap((one) => one.marks.map(({ mark }) => hex(mark)))
    return group.slice(0, 1).map(({ node, netns }): [string, string] => [node, [netns, ...marks].join(' ')])
  })
}

async function tryFamily(
  nodes: Nodes,
  facts: Facts,
  family: Family,
  paths: readonly DatagramPath[],
): Promise<Datagrams[]> {
  const token = randomBytes(6).toString('hex')
  const all = located(paths, facts, token)
  const counting = sinkLines(all)
  const expecting = new Set(await onNodes(nodes, facts, ['expect', token, family], counting))
  const sending = all
    .filter(({ sinks }) => sinks.every(({ node, netns }) => expecting.has(`${node} expects ${netns}`)))
    .map(({ source: { node, netns, address }, path, marks }) => {
      const sizes = marks.map(({ mark, bytes }) => `${mark}:${bytes}`)
      return [node, [netns, address, path.port, ...sizes].join(' ')] as const
    })
  const sent = new Set(await onNodes(nodes, facts, ['send', token, family], sending))
  const counted = Map.groupBy(
    (await onNodes(nodes, facts, ['count', token, family], counting)).flatMap((line) => {
      const [, mark, packets] = /^\S+ counted ([0-9a-f]{32}) (\d+)$/.exec(line) ?? []
      return mark === undefined ? [] : [{ mark, packets: Number(packets) }]
    }),
    ({ mark }) => mark,
  )
  return all.map(({ path, source, sinks, marks }) => {
    const countsOf = (mark: string) => counted.get(hex(mark)) ?? []
    const isKnown = marks.every(
      ({ mark }) => sent.has(`${source.node} sent ${mark}`) && countsOf(mark).length >= sinks.length,
    )
    const arrived = marks.filter(({ mark }) => countsOf(mark).some(({ packets }) => packets > 0))
    return { ...path, address: source.address, arrivedBytes: isKnown ? arrived.map(({ bytes }) => bytes) : null }
  })
}

async function tryOnce(nodes: Nodes, facts: Facts, paths: readonly DatagramPath[]): Promise<Datagrams[]> {
  const families = Map.groupBy(paths, ({ ipv6 }): Family => (ipv6 ? 'ip6' : 'ip'))
  return (await Promise.all([...families].map(([family, own]) => tryFamily(nodes, facts, family, own)))).flat()
}

/**
 * A path that loses a datagram is tried once more: a single lost packet must not decide.
 * @throws FailedError if a node does not answer
 */
export async function readDatagrams(nodes: Nodes, facts: Facts): Promise<Datagrams[]> {
  const first = await tryOnce(nodes, facts, chooseDatagrams(facts))
  const lossy = first.filter(({ sentBytes, arrivedBytes }) => arrivedBytes && arrivedBytes.length < sentBytes.length)
  const second = new Map((await tryOnce(nodes, facts, lossy)).map(({ id, arrivedBytes }) => [id, arrivedBytes ?? []]))
  return first.map((one) => {
    const both = [...(one.arrivedBytes ?? []), ...(second.get(one.id) ?? [])]
    return { ...one, arrivedBytes: one.arrivedBytes && one.sentBytes.filter((bytes) => both.includes(bytes)) }
  })
}
