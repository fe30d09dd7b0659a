/** Makes the cluster's flows of the nodes' tables. Pure. */

import type { KubeFacts } from '../../access/kube/facts.ts'
import { duration } from '../../base/duration.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { nodeEnds } from '../../cluster/policies/ends.ts'
import { translatedPorts } from '../../cluster/policies/node-addresses.ts'
import { isDualStack, kubeOverIpv6 } from '../../model/facts/ipv6.ts'
import type { FlowEnd, Flows, RecordedFlow, SeenFlow } from './facts.ts'
import { flowName } from './names.ts'
import type { Row, Table } from './table.ts'

const protocols: Readonly<Record<number, string>> = {
  0: 'other',
  1: 'icmp',
  4: 'ipip',
  6: 'tcp',
  17: 'udp',
  47: 'gre',
  50: 'esp',
  51: 'ah',
  89: 'ospf',
  112: 'vrrp',
  132: 'sctp',
}

/** A plan keeps them all. */
export const mostFlows = 20_000
/** Clocks are read to the second, and a node notices a pod a second late. */
const slackMs = 5_000

/** @param ofNodes the name of the node of each address */
function endFinder(tables: readonly Table[], ofNodes: ReadonlyMap<string, string>) {
  const pods = new Map(tables.flatMap((table) => table.pods).map((pod) => [pod.address, pod]))
  /** null: the address was that of a pod which is not known. */
  return (text: string, atMs: number): FlowEnd | null => {
    const [, kind, name = '', behind] = /^(net):([^/]+\/\d+)(?::(.+))?$/.exec(text) ?? /^(\w+):(.+)$/.exec(text) ?? []
    if (kind === 'pod') return { kind: 'workload', name }
    if (kind === 'group') return { kind: 'group', name }
    if (kind === 'net') return { kind: 'network', name, ...(behind !== undefined && { behind }) }
    if (ofNodes.has(name)) return { kind: 'node', name: 'nodes', address: name }
    const pod = pods.get(name)
    return pod && pod.sinceMs <= atMs + slackMs ? { kind: 'workload', name: flowNameOf(pod) } : null
  }
}

function viaFinder({ services }: KubeFacts) {
  const ways = new Map<string, Pick<RecordedFlow, 'via' | 'service'>>()
  for (const { namespace, name, clusterIp, clusterIp6, addresses = [], ports } of services) {
    const service = `${namespace}/${name}`
    for (const { port, nodePort } of ports) {
      for (const address of [clusterIp, clusterIp6]) ways.set(`${address}:${port}`, { via: 'cluster-ip', service })
      ways.set(`${nodePort}`, { via: 'node', service })
      for (const address of addresses) ways.set(`${address}:${port}`, { via: 'external-address', service })
    }
  }
  return (front: Row['front']): Pick<RecordedFlow, 'via' | 'service'> => {
    if (front === null) return { via: 'direct', service: null }
    return ways.get(`${front.address}:${front.port}`) ?? ways.get(`${front.port}`) ?? { via: 'node', service: null }
  }
}

/** The name of the node of each address. */
const nodesByAddress = (tables: readonly Table[], kube: KubeFacts): Map<string, string> =>
  new Map([
    ...[kube, ...(isDualStack(kube) ? [kubeOverIpv6(kube)] : [])]
      .flatMap(nodeEnds)
      .flatMap(({ name, addresses }) => addresses.map((address) => [address, name] as const)),
    ...tables.flatMap(({ node, ownAddresses }) => ownAddresses.map((address) => [address, node] as const)),
  ])

/** Each row as a flow. null: one of its pods is not known. */
export function namedRows(
  tables: readonly Table[],
  kube: KubeFacts,
): { node: string; row: Row; flow: RecordedFlow | null }[] {
  const ofNodes = nodesByAddress(tables, kube)
  const [endOf, viaOf] = [endFinder(tables, ofNodes), viaFinder(kube)]
  const ofPods = new Set(translatedPorts(kube).map(({ port }) => port))
  // A node translates these ports only at its own addresses, of which the API does not know all.
  const isAt = (node: string, { address, port }: NonNullable<Row['front']>) =>
    ofNodes.has(address) ? ofNodes.get(address) === node : ofPods.has(port)
  function flowOf(node: string, row: Row): RecordedFlow | null {
    const { client: from, server: to, front, protocol, port, reason: _, range: __, isOpen: ___, ...rest } = row
    const [client, server] = [endOf(from, rest.lastMs), endOf(to, rest.lastMs)]
    if (client === null || server === null) return null
    const isOwn = client.kind === 'node' && ofNodes.get(client.address) === node && to.startsWith('pod:')
    const called = viaOf(front)
    const isPodsCall = front !== null && from.startsWith('pod:') && called.via !== 'cluster-ip'
    const callsOwnNode = isPodsCall && called.via === 'node' && isAt(node, front)
    return {
      client: isOwn ? { ...client, name: 'own-node' } : client,
      server,
      protocol: protocols[protocol] ?? String(protocol),
      port: port === 0 ? null : port,
      ...called,
      ...(isPodsCall && { front }),
      ...(callsOwnNode && { callsOwnNode }),
      ...rest,
    }
  }
  return tables.flatMap(({ node, rows }) => rows.map((row) => ({ node, row, flow: flowOf(node, row) })))
}

/** The rows of the watchers' tables. */
export function seenFlows(tables: readonly Table[], kube: KubeFacts): SeenFlow[] {
  const ofNodes = nodesByAddress(tables, kube)
  return namedRows(tables, kube).flatMap(({ node, row: { server, reason, range }, flow }) => {
    const address = /^at:(.+)/.exec(server)?.[1]
    return flow === null ? [] : { ...flow, node, address, serverNode: ofNodes.get(address ?? ''), reason, range }
  })
}

/** Each flow once, those that were answered first. */
export function merged(all: readonly RecordedFlow[]): RecordedFlow[] {
  const flows = new Map<string, RecordedFlow>()
  for (const flow of all) {
    const { answered, via, service, front, masqueraded, callsOwnNode } = flow
    const way = [via, service, masqueraded, callsOwnNode, front?.address, front?.port]
    const key = [Number(!answered), flowName(flow), ...way].join(' ')
    const { firstMs, lastMs } = flows.get(key) ?? flow
    flows.set(key, { ...flow, firstMs: Math.min(firstMs, flow.firstMs), lastMs: Math.max(lastMs, flow.lastMs) })
  }
  return [...flows].toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([, flow]) => flow)
}

/** @param share of the time, up to which it is not worth saying that flows were missed */
export function gapsOf({ node, blindMs, beyondLimits, fromMs, untilMs }: Table, share: number): string[] {
  const blind = `${node} was off or too busy to be read for ${duration(blindMs)} of ${duration(untilMs - fromMs)}: short flows may be missing`
  return [
    ...(blindMs > (untilMs - fromMs) * share ? [blind] : []),
    ...(beyondLimits > 0 ? [`${node} had more flows or ports than its table holds, as after a port scan`] : []),
  ]
}

/** @param problems why tables are missing */
export function flowsOf(
  tables: readonly Table[],
  cluster: { kube: KubeFacts } & Pick<Flows, 'cronJobs' | 'controllers'>,
  problems: readonly string[],
  nowMs: number,
): Flows {
  const rows = namedRows(tables, cluster.kube)
  const unknown = rows.filter(({ row, flow }) => flow === null && row.answered).length
  const flows = merged(rows.flatMap(({ flow }) => flow ?? []))
  const open = merged(rows.flatMap(({ row, flow }) => (row.isOpen && flow) || []))
  const ends = tables.flatMap(({ goesOnUntilMs }) => goesOnUntilMs ?? [])
  return {
    fromMs: Math.min(nowMs, ...tables.map(({ fromMs }) => fromMs)),
    untilMs: tables.length === 0 ? nowMs : Math.max(...tables.map(({ untilMs }) => untilMs)),
    goesOnUntilMs: ends.length === 0 ? null : Math.max(...ends),
    flows: flows.slice(0, mostFlows),
    ...(open.length > 0 && cluster.kube.policies.length > 0 && { open: open.slice(0, mostFlows) }),
    cronJobs: cluster.cronJobs,
    ...(cluster.controllers && { controllers: cluster.controllers }),
    leftOut: [
      ...problems,
      ...tables.flatMap((table) => gapsOf(table, 0.01)),
      ...(unknown > 0
        ? [
            `${unknown === 1 ? '1 flow belongs to a pod' : `${unknown} flows belong to pods`} that ended before migrate could tell which pod had the address`,
          ]
        : []),
      ...(flows.length > mostFlows
        ? [`${flows.length - mostFlows} flows were left out, because migrate keeps at most ${mostFlows}`]
        : []),
    ],
  }
}

/** What a baseline has, with what the nodes have recorded since. */
export function continued(saved: Flows, now: Flows): Flows {
  const flows = merged([...saved.flows, ...now.flows]).slice(0, mostFlows)
  return { ...now, fromMs: Math.min(saved.fromMs, now.fromMs), flows }
}
