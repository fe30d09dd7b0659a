/** What Cilium's agents drop, and why, as `cilium-dbg monitor` tells it. */

import { randomBytes } from 'node:crypto'
import type { Node, Nodes } from '../../access/ssh/node.ts'
import { onEach } from '../../access/ssh/on-each.ts'
import { askProbe } from './requests.ts'

/** A megabyte grows as JSON. */
const how = { mode: 'read', timeoutMs: 5_000, maxOutputBytes: 2 * 1024 ** 2 } as const

/** A fragment and ICMP have no port. */
export interface PacketEnd {
  address: string
  port: number | null
}

export interface Drop {
  node: string
  /** In Cilium's words, such as `Policy denied`. */
  reason: string
  source: PacketEnd
  destination: PacketEnd
}

export interface Drops {
  drops: Drop[]
  /** Nodes whose agents did not report. */
  unwatched: string[]
}

const end = String.raw`(\d{1,3}(?:\.\d{1,3}){3}|\[[0-9a-f:]{2,39}\])(?::(\d{1,5}))?`
/** The format is that of `DumpInfo` in Cilium's pkg/monitor/datapath_drop.go. */
const dropLine = new RegExp(String.raw`^xx drop \(([ -~]{1,80}?)\) flow .{0,200}?: ${end} -> ${end}(?: |$)`)

/** Other lines are ignored, and so is IPv6 without ports. */
export const parseDrops = (node: string, text: string): Drop[] =>
  text.split('\n').flatMap((line) => {
    const [, reason, from, fromPort, to, toPort] = dropLine.exec(line) ?? []
    const endOf = (address = '', port?: string) => ({
      address: address.replace(/[[\]]/g, ''),
      port: port === undefined ? null : Number(port),
    })
    return reason === undefined ? [] : [{ node, reason, source: endOf(from, fromPort), destination: endOf(to, toPort) }]
  })

/** Watches all nodes during `work`. Changes nothing. A node that can't be watched is no error. */
export async function watchingDrops<Result>(nodes: Nodes, work: () => Promise<Result>): Promise<[Result, Drops]> {
  const token = randomBytes(6).toString('hex')
  const onNodes = async <Answer>(names: readonly string[], ask: (node: Node) => Promise<Answer>) =>
    (await onEach(names, async (node) => ({ node, ...(await ask(nodes.get(node))) }))).done
  const watching = await onNodes(nodes.names, (node) => askProbe(node, 'watch-drops', { token, forMs: 60_000 }, how))
  // If it fails, the nodes stop watching by themselves.
  const result = await work()
  const names = watching.map(({ node }) => node)
  const said = await onNodes(names, (node) => askProbe(node, 'read-drops', { token }, how))
  const unwatched = nodes.names.filter((name) => !said.some(({ node }) => node === name))
  return [result, { drops: said.flatMap((one) => parseDrops(one.node, one.said)), unwatched }]
}
