/** Talks to the programs of node/. */
import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import type { KubeFacts } from '../../access/kube/facts.ts'
import type { Nodes } from '../../access/ssh/node.ts'
import { mustRun } from '../../access/ssh/run.ts'
import { FailedError, MigrateError } from '../../base/errors.ts'
import type { Clock } from '../../engine/model.ts'
import { podSuffix } from './names.ts'
import { parseTable, type Table } from './table.ts'

export interface Cluster {
  nodes: Nodes
  kube: KubeApi
  clock: Pick<Clock, 'nowMs'>
}

export async function tell(
  { nodes }: Cluster,
  node: string,
  [program, ...words]: readonly [string, ...string[]],
  stdin = '',
): Promise<string> {
  const argv = ['bash', '-c', program, 'flows', ...words] as const
  const mode = words[0] === 'read' || words[0] === 'glance' ? 'read' : 'write'
  const limits = { timeoutMs: 120_000, maxOutputBytes: 8 * 1024 ** 2 }
  return (await mustRun(nodes.get(node), { argv, mode, stdin, ...limits })).stdout
}

/** A node that fails stops no other. @returns the results, and why some are missing */
export async function onEach<T extends object>(names: readonly string[], work: (node: string) => Promise<T>) {
  const caught = (error: unknown) => {
    if (!(error instanceof MigrateError)) throw error
    return error.message
  }
  const all = await Promise.all(names.map((node) => work(node).catch(caught)))
  const done = all.filter((one): one is Awaited<T> => typeof one !== 'string')
  return { done, problems: all.filter((one) => typeof one === 'string') }
}

/** What a node needs to name the ends of a flow. @throws FailedError */
export function namingArguments({ nodes }: KubeFacts, node: string): string[] {
  const known = nodes.filter(({ internalIp }) => z.ipv4().safeParse(internalIp).success)
  const own = known.find(({ name }) => name === node)
  if (own === undefined) throw new FailedError(`${node} has no IPv4 address in the API`, { host: node })
  const addressesOf = ({ internalIp, internalIp6 }: typeof own) => [internalIp, ...(internalIp6 ? [internalIp6] : [])]
  return [podSuffix, addressesOf(own).join(), ...known.flatMap(addressesOf)]
}

/** @param command one that prints the node's table */
export const readTables = (cluster: Cluster, names: readonly string[], command: readonly [string, string]) =>
  onEach(names, async (node): Promise<Table> => {
    const table = parseTable(node, await tell(cluster, node, command), cluster.clock.nowMs())
    if (table === null) throw new FailedError(`${node} records no flows`, { host: node })
    return table
  })
