/** What the recorder and the watcher have in common. */

import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import type { KubeFacts } from '../../access/kube/facts.ts'
import type { Nodes } from '../../access/ssh/node.ts'
import { onEach } from '../../access/ssh/on-each.ts'
import { mustRun, script } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { podSuffix } from '../../cluster/pods/workload.ts'
import type { Clock } from '../../engine/model.ts'
import type { Naming } from './requests.ts'
import { parseTable, type Table } from './table.ts'

export interface Cluster {
  nodes: Nodes
  kube: KubeApi
  clock: Pick<Clock, 'nowMs'>
}

export const reading = { mode: 'read', timeoutMs: 120_000, maxOutputBytes: 8 * 1024 ** 2 } as const
export const writing = { ...reading, mode: 'write' } as const

const serviceScript = shellFile(import.meta.url, './service.sh')

/** Neither needs the nodes' program. @returns what the node prints */
export async function onService(
  { nodes }: Cluster,
  node: string,
  what: 'read' | 'remove',
  service: 'flows' | 'drops',
): Promise<string> {
  const command = script('flows', serviceScript, [what, service])
  return (await mustRun(nodes.get(node), { ...command, ...(what === 'read' ? reading : writing) })).stdout
}

/** @throws FailedError */
export function namingOf({ nodes }: KubeFacts, node: string): Naming {
  const known = nodes.filter(({ internalIp }) => z.ipv4().safeParse(internalIp).success)
  const own = known.find(({ name }) => name === node)
  if (own === undefined) throw new FailedError(`${node} has no IPv4 address in the API`, { host: node })
  const addressesOf = ({ internalIp, internalIp6 }: typeof own) => [internalIp, ...(internalIp6 ? [internalIp6] : [])]
  return { suffix: podSuffix, own: addressesOf(own), nodes: known.flatMap(addressesOf) }
}

export const readTables = (cluster: Cluster, names: readonly string[], read: (node: string) => Promise<string>) =>
  onEach(names, async (node): Promise<Table> => {
    const table = parseTable(node, await read(node), cluster.clock.nowMs())
    if (table === null) throw new FailedError(`${node} records no flows`, { host: node })
    return table
  })
