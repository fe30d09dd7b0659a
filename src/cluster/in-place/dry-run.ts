/** Packets that show what Cilium's programs would do on a node, before any real one gets there. Pure. */
import ipaddr from 'ipaddr.js'
import type { KubePod } from '../../access/kube/facts.ts'
import type { Facts } from '../facts/facts.ts'
import { ciliumOf } from '../policies/enforcers.ts'
import { judgeOf } from '../policies/verdict.ts'
import { backendsOf } from '../probes/pair-policies.ts'

/**
 * forbidden: from a pod to one whose policies refuse it. from-node: to the same pod, as the kubelet's probes.
 * to-itself: from the only pod of a Service to that Service. after-itself: as `forbidden`, right after it.
 */
type DryRun = 'forbidden' | 'from-node' | 'to-itself' | 'after-itself'

interface DryPacket {
  /** `-`: it only prepares or clears up. */
  name: DryRun | '-'
  /** The pod whose program gets it, by its address, or `node`. */
  by: string
  frame: Buffer
}

/** No policy names it. */
const closedPort = 1

/** An Ethernet frame with a TCP SYN. No program reads its MAC addresses or checks its checksums. */
function syn(from: string, sourcePort: number, to: string, port: number): Buffer {
  const frame = Buffer.alloc(54)
  frame.set([0x08, 0x00, 0x45, 0, 0, 40, 0, 0, 0, 0, 64, 6], 12)
  frame.set([...ipaddr.IPv4.parse(from).octets, ...ipaddr.IPv4.parse(to).octets], 26)
  frame.writeUInt16BE(sourcePort, 34)
  frame.writeUInt16BE(port, 36)
  frame.set([0x50, 0x02], 46)
  return frame
}

type Addressed = KubePod & { ip: string }
const isIPv4 = (text: string | null): text is string => ipaddr.IPv4.isValidFourPartDecimal(text ?? '')

/** Only the server's policies refuse it. */
function forbiddenPair(facts: Facts, pods: readonly Addressed[]) {
  const { selecting, verdict } = judgeOf(facts.kube, ciliumOf(facts))
  const clients = pods.filter((pod) => selecting(pod, 'Egress').length === 0)
  for (const server of pods) {
    const to = { kind: 'pod', pod: server } as const
    const client = clients.find(
      (pod) => verdict({ from: { kind: 'pod', pod }, to, port: closedPort, protocol: 'TCP' }).allowed === false,
    )
    if (client) return { client: client.ip, server: server.ip }
  }
  return null
}

function ownService(facts: Facts, pods: readonly Addressed[]) {
  for (const service of facts.kube.services) {
    const served = service.ports.find(({ protocol }) => protocol === 'TCP')
    if (!served || !isIPv4(service.clusterIp)) continue
    const [only, other] = backendsOf(service, served, facts)
    const pod = pods.find((one) => only?.end.kind === 'pod' && only.end.pod === one)
    if (pod && !other) return { pod: pod.ip, address: service.clusterIp, port: served.port }
  }
  return null
}

/**
 * Empty: no policy closes a pod of this node to another.
 * @param firstPort of the clients. Cilium remembers a connection for a minute, so a second try needs other ports
 */
export function dryPackets(facts: Facts, node: string, router: string, firstPort: number): DryPacket[] {
  const pods = facts.kube.pods.filter(
    (pod): pod is Addressed => pod.node === node && pod.ready && !pod.hostNetwork && isIPv4(pod.ip),
  )
  const pair = forbiddenPair(facts, pods)
  if (pair === null) return []
  const forbidden = (name: DryPacket['name'], port: number): DryPacket => ({
    name,
    by: pair.client,
    frame: syn(pair.client, port, pair.server, closedPort),
  })
  const own = ownService(facts, pods)
  // The fault needs a connection that is known, and one CPU. The kernel may change that between two packets, so there are three rounds.
  const rounds = [1, 2, 3].flatMap((round): DryPacket[] => {
    if (own === null) return []
    const frame = syn(own.pod, firstPort + round, own.address, own.port)
    const toItself: DryPacket = { name: 'to-itself', by: own.pod, frame }
    return [toItself, toItself, forbidden('after-itself', firstPort + 3 + round)]
  })
  // A packet of a known connection ends the fault: before the control, and at the end.
  return [
    forbidden('-', firstPort),
    forbidden('forbidden', firstPort),
    { name: 'from-node', by: 'node', frame: syn(router, firstPort, pair.server, closedPort) },
    ...rounds,
    forbidden('-', firstPort),
  ]
}
