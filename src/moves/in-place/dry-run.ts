/** Packets that show what Cilium's programs would do on a node, before any real one gets there. Pure. */

import ipaddr from 'ipaddr.js'
import type { KubePod } from '../../access/kube/facts.ts'
import { ciliumOf } from '../../cluster/policies/enforcers.ts'
import { evaluatorOf } from '../../cluster/policies/verdict.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Given } from './requests.ts'

/** forbidden: from a pod to one whose policies refuse it. from-node: to the same pod, as the kubelet's probes. `-` only prepares. */
type DryRun = 'forbidden' | 'from-node' | '-'
type DryPacket = Given<'try-release'>['packets'][number] & { name: DryRun }

/** No policy names it. */
const closedPort = 1

/** An Ethernet frame with a TCP SYN. No program reads its MAC addresses or checks its checksums. */
function syn(from: string, sourcePort: number, to: string, port: number): string {
  const frame = Buffer.alloc(54)
  frame.set([0x08, 0x00, 0x45, 0, 0, 40, 0, 0, 0, 0, 64, 6], 12)
  frame.set([...ipaddr.IPv4.parse(from).octets, ...ipaddr.IPv4.parse(to).octets], 26)
  frame.writeUInt16BE(sourcePort, 34)
  frame.writeUInt16BE(port, 36)
  frame.set([0x50, 0x02], 46)
  return frame.toString('base64')
}

type Addressed = KubePod & { ip: string }
const isIPv4 = (text: string | null): text is string => ipaddr.IPv4.isValidFourPartDecimal(text ?? '')

/** For each pod that policies close, a client that only those refuse. */
function forbiddenPairs(facts: Facts, pods: readonly Addressed[]) {
  const { selecting, verdict } = evaluatorOf(facts.kube, ciliumOf(facts))
  const clients = pods.filter((pod) => selecting(pod, 'Egress').length === 0)
  return pods.flatMap((server) => {
    const to = { kind: 'pod', pod: server } as const
    const client = clients.find(
      (pod) =>
        pod !== server &&
        verdict({ from: { kind: 'pod', pod }, to, port: closedPort, protocol: 'TCP' }).allowed === false,
    )
    return client ? { client: client.ip, server: server.ip } : []
  })
}

/**
 * Empty: no policy closes a pod of this node to another.
 * @param port of the clients. Cilium remembers a connection for a minute, so a second try needs another
 */
export function dryPackets(facts: Facts, node: string, router: string, port: number): DryPacket[] {
  const pods = facts.kube.pods.filter(
    (pod): pod is Addressed => pod.node === node && pod.ready && !pod.hostNetwork && isIPv4(pod.ip),
  )
  const [pair] = forbiddenPairs(facts, pods)
  if (pair === undefined) return []
  const { client, server } = pair
  const packet = (name: DryRun, by: string): DryPacket => ({
    name,
    ...(by !== 'node' && { by }),
    frame: syn(by === 'node' ? router : by, port, server, closedPort),
  })
  // The second packet is of a known connection, so it also clears the flag of cilium#48521 before the forbidden one.
  return [packet('-', 'node'), packet('from-node', 'node'), packet('forbidden', client)]
}
