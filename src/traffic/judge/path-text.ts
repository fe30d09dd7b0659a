/** Paths of any sort, for people to read. Pure. */

import { firstFew } from '../../model/steps/finding.ts'
import { outside } from '../probes/exposed-ports.ts'
import type { TrafficPath } from '../probes/facts.ts'
import { destinationText, socketText } from '../probes/pairs.ts'
import type { Judged } from './judge.ts'

const sourceText = ({ from }: Pick<TrafficPath, 'from'>): string =>
  from === outside ? 'your machine' : from === 'api-server' ? 'the API server' : from.replace(/^node:/, '')

function outcomeText({ kind, address, outcome, status }: TrafficPath): string {
  if (status !== undefined) return `HTTP ${status}`
  return kind === 'ingress' && address === null ? 'this cluster has no such address to test' : outcome
}

function lostSizes({ arrivedBytes, sentBytes }: Judged<'datagram'>): string {
  const lost = sentBytes.filter((bytes) => !arrivedBytes?.includes(bytes))
  return lost.length === sentBytes.length
    ? 'datagrams of all sizes were lost'
    : `datagrams of ${lost.join(', ')} bytes were lost`
}

const at = (what: string, address: string | null, port: number): string =>
  address === null ? what : `${what} at ${socketText(address, port)}`

/** Its destination, how it has ended, and its client. */
function partsOf(path: Judged): [string, string, string] {
  const client = sourceText(path)
  switch (path.sort) {
    case 'north-south':
      return [
        at(path.what, path.address, path.port),
        path.isWithdrawn ? 'address withdrawn' : outcomeText(path),
        client,
      ]
    case 'firewalled':
      return [at(path.what, path.address, path.port), path.outcome, client]
    case 'datagram':
      return [`UDP to ${at(path.what, path.address, path.port)}`, lostSizes(path), client]
    case 'egress':
      return [path.flow ? `${path.flow} at ${path.address}` : socketText(path.address, path.port), path.outcome, client]
    case 'pair':
      return [destinationText(path), path.outcome, client]
    case 'host-port':
      return [`host port ${path.toNode}:${path.port} of ${path.pod}`, `${path.outcomes.at(-1)}`, client]
    case 'policy':
    case 'dns':
      return [destinationText(path), `${path.outcomes.at(-1)}`, client]
    case 'large':
    case 'tunnel':
      return [`large packets to ${path.toNode}`, 'lost', client]
    case 'new-pod':
      return [path.flow ? 'the network' : destinationText(path), path.how, `a new pod on ${path.fromNode}`]
    case 'flow':
      return [path.name, `${path.seen.reason}`, 'your pods']
  }
}

/** `host port of edge/gate at 192.0.2.7:443 (timeout from s1, s2)`, once for each destination and outcome. */
export function pathLines(paths: readonly Judged[]): { line: string; paths: Judged[] }[] {
  const isStart = (path: Judged) => path.sort === 'new-pod' && path.flow !== undefined && path.result !== 'untried'
  const parts = paths.map((path) => {
    const [place, how, client] = partsOf(path)
    return { path, place: isStart(path) ? '' : place, how: path.result === 'untried' ? '' : how, client }
  })
  return [...Map.groupBy(parts, ({ place, how }) => `${place} ${how}`).values()].flatMap((group) =>
    group.slice(0, 1).map(({ place, how }) => {
      const clients = firstFew([...new Set(group.map(({ client }) => client))])
      const line = place === '' ? `${clients} gets no network: ${how}` : `${place} (${how && `${how} `}from ${clients})`
      return { line, paths: group.map(({ path }) => path) }
    }),
  )
}

export const pathsText = (paths: readonly Judged[], most?: number): string =>
  firstFew(
    pathLines(paths).map(({ line }) => line),
    most,
  )

/** The sizes of a datagram are one path for people, and so are two probes of one pair. */
export const numberOf = (paths: readonly Judged[]): number =>
  new Set(paths.map((path) => `${partsOf(path)[0]} ${partsOf(path)[2]}`)).size

export function countOf(paths: readonly Judged[]): string {
  const size = numberOf(paths)
  if (paths.some(({ sort }) => ['policy', 'dns', 'host-port', 'large', 'new-pod'].includes(sort)))
    return size === 1 ? '1 path fails' : `${size} paths fail`
  return `${size} worked before and ${size === 1 ? 'does' : 'do'} not work now`
}
