import { randomBytes } from 'node:crypto'
import type { Nodes } from '../../../access/ssh/node.ts'
import type { Facts } from '../../../model/facts/facts.ts'
import { askBaseline, type Opening } from '../requests.ts'
import { messageOf } from '../watch-time.ts'

const how = { mode: 'read', timeoutMs: 30_000, maxOutputBytes: 8 * 1024 ** 2 } as const

/** With the node that saw it. Times are by the operator's clock. */
export type SeenOpening = Opening & { node: string }

export interface Heard {
  /** The nodes that listened. */
  nodes: string[]
  /** Those of them that missed nothing. */
  whole: string[]
  openings: SeenOpening[]
  notMeasured: string[]
}

/**
 * Lets all nodes listen to the beginnings of connections. A node that can't is no error.
 * @param forMs they then end by themselves
 * @returns the function that ends it. A second call gives the same result
 */
export async function listen(nodes: Nodes, facts: Facts, forMs: number): Promise<() => Promise<Heard>> {
  const token = randomBytes(6).toString('hex')
  const heard: Heard = { nodes: [], whole: [], openings: [], notMeasured: [] }
  const lacks = (node: string, why: string) => heard.notMeasured.push(`your own connections on ${node}: ${why}`)
  const listening: string[] = []
  const onEach = (names: readonly string[], work: (node: string) => Promise<void>) =>
    Promise.all(names.map((node) => work(node).catch((error: unknown) => lacks(node, messageOf(error)))))

  async function read(node: string): Promise<void> {
    const answer = await askBaseline(nodes.get(node), 'read-openings', { token }, how)
    const { openings, lostPackets, leftOut, problems } = answer
    const offsetMs = facts.nodes[node]?.host.clockOffsetMs ?? 0
    for (const one of openings)
      heard.openings.push({ ...one, node, firstMs: one.firstMs - offsetMs, lastMs: one.lastMs - offsetMs })
    heard.nodes.push(node)
    if (lostPackets + leftOut === 0) heard.whole.push(node)
    if (lostPackets > 0) lacks(node, `${lostPackets} packets came too fast to be read`)
    if (leftOut > 0) lacks(node, `${leftOut} attempts were left out, because they went to too many different places`)
    for (const problem of problems) lacks(node, problem)
  }

  await onEach(nodes.names, async (node) => {
    await askBaseline(nodes.get(node), 'watch-openings', { token, forMs }, how)
    listening.push(node)
  })
  let ending: Promise<Heard> | undefined
  return () => {
    ending ??= onEach(listening, read).then(() => heard)
    return ending
  }
}
