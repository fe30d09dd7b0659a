/** What the nodes' program tries for us: node-program/internal/probe. No request but `follow-targets` leaves anything. */
import { z } from 'zod'
import { address, asking, ms, nothing, request } from '../../access/program/request.ts'
import { attemptClasses, largeResults, pathOutcomes } from './facts.ts'

/** As `Target` of pairs.ts. `address` may be a name. */
const target = z
  .object({ id: z.string(), netns: z.string(), address: z.string(), port: z.int(), kind: z.string() })
  .meta({ go: 'Target' })
const targets = z.array(target).readonly()

const attempt = z
  .object({
    /** Pair.id */
    id: z.string(),
    /** When it began, by the node's clock. */
    atMs: ms,
    durationMs: ms,
    outcome: z.enum(attemptClasses),
    /** The last line that the server sent. null: none, or not read. A pod wrote it, so escape it before you show it. */
    said: z.string().max(120).nullable(),
    /** For http: time until the first byte of the answer. null: no answer, or not http. */
    firstByteMs: ms.nullable(),
  })
  .meta({ go: 'Attempt' })
export type Attempt = z.infer<typeof attempt>
const attempts = z.object({ attempts: z.array(attempt) })

/** One request begins something, and another with the same token ends it. Otherwise it ends after `forMs`. */
const token = z.string()
const held = { token, forMs: ms }

const port = z.object({ protocol: z.string(), port: z.int() }).meta({ go: 'Port' })
const path = z.object({ id: z.int(), protocol: z.string(), address, port: z.int() }).meta({ go: 'Path' })
const sink = z.object({ netns: z.string(), marks: z.array(z.string()) }).meta({ go: 'Sink' })
const datagram = z.object({ mark: z.string(), bytes: z.int() }).meta({ go: 'Datagram' })

const texts = z.array(z.string().max(300)).max(100)
const count = z.int().min(0)
const podNetwork = z
  .object({
    exists: z.boolean(),
    /** `kind`: the kernel's own, or the name of its error. */
    routes: z.array(z.object({ destination: z.string(), kind: z.string().max(40) }).meta({ go: 'RouteKind' })),
    neighbours: z.array(z.object({ address: z.string(), state: z.string() }).meta({ go: 'Neighbour' })).max(100),
    sockets: z.object({ tcp: count, tcpListening: count, udp: count, timeWait: count }).meta({ go: 'Sockets' }),
    /** Routing rules, multicast groups, and tables of netfilter. */
    rules: texts,
    groups: texts,
    tables: texts,
  })
  .meta({ go: 'PodNetwork' })
export type PodLook = z.infer<typeof podNetwork>

export const probeRequests = {
  /** One attempt for each target, all at the same time. */
  'connect-probe': request(z.object({ targets, attemptMs: ms }), attempts),
  /** Starts a unit that appends attempts to `results` in the folder, until that has 64 MiB or `end` exists. Or gives it new targets. */
  'follow-targets': request(
    z.object({ folder: z.string(), unit: z.string(), targets, intervalMs: ms, attemptMs: ms, lifetimeMs: ms }),
    nothing,
  ),
  'finish-probe': request(z.object({ folder: z.string(), unit: z.string(), withinMs: ms }), nothing),
  /** Waits for a pod's network. Then knocks from there at each target, until ten knocks in a row were answered or the pod is gone. */
  'try-fresh-pod': request(z.object({ uid: z.string(), targets, networkWithinMs: ms, forMs: ms }), attempts),
  /** Starts a bare sandbox under the name of a pod, with the first CNI configuration in `networks`, and tries the targets from there. */
  'try-new-pod': request(
    z.object({
      token,
      networks: z.string(),
      plugins: z.string(),
      namespace: z.string(),
      name: z.string(),
      targets,
      withinMs: ms,
      attemptMs: ms,
    }),
    /** `failure`: why it got no network, or empty. The attempt from the node to the sandbox has an empty id. */
    attempts.extend({ failure: z.string().max(300) }),
  ),
  /**
   * Whether 6,000 bytes are acknowledged. An MTU that is too large lets handshakes and short answers through, but never these.
   * A target of the kind `ping` gets a ping that fills the route's MTU instead.
   */
  'large-packets': request(
    z.object({ targets }),
    z.object({ results: z.array(z.object({ id: z.string(), result: z.enum(largeResults) }).meta({ go: 'Large' })) }),
  ),

  /** On the node's own address only. `expected`: how many pairs of a UDP port and a sender. */
  'listen-on-paths': request(
    z.object({ ...held, address, ports: z.array(port), expected: z.int() }),
    z.object({ listening: z.array(port) }),
  ),
  /** Only the other end learns whether UDP arrives. */
  'try-paths': request(
    z.object({ token, node: z.string(), paths: z.array(path), attemptMs: ms }),
    z.object({
      tried: z.array(z.object({ id: z.int(), outcome: z.enum([...pathOutcomes, 'sent']) }).meta({ go: 'Tried' })),
    }),
  ),
  'end-paths': request(
    z.object({ token }),
    z.object({
      hasLasted: z.boolean(),
      arrived: z.array(z.object({ port: z.int(), from: z.string() }).meta({ go: 'Arrival' })),
    }),
  ),

  /** A table of nftables in each pod, or in the node, counts and drops the datagrams that begin with its marks, of 16 characters each. */
  'expect-datagrams': request(
    z.object({ ...held, isIpv6: z.boolean(), sinks: z.array(sink) }),
    z.object({ expecting: z.array(z.string()) }),
  ),
  'send-datagrams': request(
    z.object({ sources: z.array(z.object({ target, datagrams: z.array(datagram) }).meta({ go: 'Source' })) }),
    z.object({ sent: z.array(z.string()) }),
  ),
  'count-datagrams': request(
    z.object({ token }),
    z.object({ counted: z.array(z.object({ mark: z.string(), packets: z.int() }).meta({ go: 'Count' })) }),
  ),

  /** Fails if Cilium's agent does not begin to report within 3 s. */
  'watch-drops': request(z.object(held), nothing),
  /** The first megabyte that `cilium-dbg monitor` has printed. */
  'read-drops': request(z.object({ token }), z.object({ said: z.string() })),

  /** Asks for the route to each destination so many times. */
  'look-into-pods': request(
    z.object({
      pods: z.array(
        z.object({ netns: z.string(), destinations: z.array(z.string()).readonly() }).meta({ go: 'Looked' }),
      ),
      times: z.int(),
    }),
    z.object({ networks: z.array(podNetwork) }),
  ),
  /** The pods that got a network in that time, the oldest first. */
  'read-attachments': request(
    z.object({ withinMs: ms }),
    z.object({
      pods: z.array(z.object({ name: z.string(), ip: address, netns: z.string() }).meta({ go: 'Attachment' })),
    }),
  ),
}

export const askProbe = asking(probeRequests)
