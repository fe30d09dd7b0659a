/**
 * Where pods are that have just restarted. Until the probe knows, it tries their old addresses and counts that as an outage. containerd's
 * own list takes up to a second to read, on a node that is busy with starting pods. libcni's cache takes milliseconds.
 */

import { reportedIp } from '../../access/reported-ip.ts'
import type { Node } from '../../access/ssh/node.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { askProbe } from '../../traffic/probes/requests.ts'

/** By `namespace/pod`, the address and the network namespace of its newest sandbox. */
export type Attachments = ReadonlyMap<string, { ip: string; netns: string }>

/**
 * Of the pods that got a network in the last two minutes.
 * @throws as mustRun
 */
export async function readAttachments(node: Node): Promise<Attachments> {
  const { pods } = await askProbe(node, 'read-attachments', { withinMs: 120_000 }, { mode: 'read', timeoutMs: 5_000 })
  return new Map(
    pods.flatMap(({ name, netns, ...pod }) => {
      const ip = reportedIp(pod.ip)
      return ip && netns.startsWith('/') ? [[name, { ip, netns }] as const] : []
    }),
  )
}

/** The facts with the sandboxes of these nodes where they are now. */
export function withAttachments(facts: Facts, byNode: ReadonlyMap<string, Attachments>): Facts {
  const nodes = { ...facts.nodes }
  for (const [name, attachments] of byNode) {
    const node = nodes[name]
    if (!node?.sandboxes) continue
    const sandboxes = node.sandboxes.map((one) =>
      attachments.has(namespacedName(one)) ? { ...one, ...attachments.get(namespacedName(one)), ready: true } : one,
    )
    nodes[name] = { ...node, sandboxes }
  }
  return { ...facts, nodes }
}
