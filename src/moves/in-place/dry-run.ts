/** Packets that show what Cilium's programs would do on a node, before any real one gets there. Pure. */

import ipaddr from 'ipaddr.js'
import type { KubePod } from '../../access/kube/facts.ts'
import { ciliumOf } from '../../cluster/policies/enforcers.ts'
import { evaluatorOf } from '../../cluster/policies/verdict.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { backendsOf } from '../../traffic/probes/path-ends.ts'
import type { Given } from './requests.ts'

/**
 * forbidden: from a pod to one whose policies refuse it. from-node: to the same pod, as the kubelet's probes.
 * to-itself: from that pod to a Service that has no other. after-itself: as `forbidden`, right after it.
 * `-` only prepares or clears up.
 */
type DryRun = 'forbidden' | 'from-node' | 'to-itself' | 'after-itself' | '-'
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

/** The Services that have one pod, by its address. */
function ownServices(facts: Facts): Map<string | null, { address: string; port: number }> {
  return new Map(
    facts.kube.services.flatMap((service) => {
      const served = service.ports.find(({ protocol }) => protocol === 'TCP')
      if (!served || !isIPv4(service.clusterIp)) return []
      const [only, other] = backendsOf(service, served, facts)
      return only?.end.kind === 'pod' && !other
        ? [[only.end.pod.ip, { address: service.clusterIp, port: served.port }] as const]
        : []
    }),
  )
}

/**
 * Empty: no policy closes a pod of this node to another.
 * @param firstPort of the clients. Cilium remembers a connection for a minute, so a second try needs other ports
 */
export function dryPackets(facts: Facts, node: string, router: string, firstPort: number): DryPacket[] {
  const pods = facts.kube.pods.filter(
    (pod): pod is Addressed => pod.node === node && pod.ready && !pod.hostNetwork && isIPv4(pod.ip),
  )
  const [pairs, services] = [forbiddenPairs(facts, pods), ownServices(facts)]
  const pair = pairs.find(({ server }) => services.has(server)) ?? pairs[0]
  if (pair === undefined) return []
  const { client, server } = pair
  const packet = (name: DryRun, by: string, port: number): DryPacket => ({
    name,
    ...(by !== 'node' && { by }),
    frame: syn(by === 'node' ? router : by, port, server, closedPort),
  })
  const own = services.get(server)
  // The fault is in the programs of the pod that called itself. It needs a connection that is known, and one CPU.
  // The kernel may change that between two packets, so there are three rounds.
  const rounds = [1, 2, 3].flatMap((round): DryPacket[] => {
    if (own === undefined) return []
    const frame = syn(server, firstPort + round, own.address, own.port)
    const toItself: DryPacket = { name: 'to-itself', by: server, frame }
    return [toItself, toItself, packet('after-itself', client, firstPort + 3 + round)]
  })
  // A packet of a known connection to that pod ends the fault: before the control, and at the end.
  return [
    packet('-', 'node', firstPort),
    packet('from-node', 'node', firstPort),
    packet('forbidden', client, firstPort),
    ...rounds,
    packet('-', 'node', firstPort),
  ]
}
