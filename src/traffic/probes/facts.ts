import { z } from 'zod'
import { pairSchema, pathSchema } from './pairs.ts'

/**
 * How one connection attempt ended. A REJECT may look like a timeout: the kernel sends one address six ICMP errors at
 * once, and then one a second.
 */
export const attemptClasses = [
  'ok',
  'refused',
  'unreachable',
  'timeout',
  'reset',
  'dns-failed',
  'no-netns',
  'other',
  /** Only the handshake was answered. Looked for only where policies forbid the connection. */
  'half-open',
] as const

/** Which pods could connect to which: one new connection for each chosen pair, from the pod's own network namespace. */
export const reachabilitySchema = z.array(
  pathSchema.extend({ address: z.string(), outcome: z.enum(attemptClasses), durationMs: z.number() }),
)
export type ReachabilityFacts = z.infer<typeof reachabilitySchema>

/**
 * How an attempt from one node to another ended.
 * open: connected, answered or arrived. refused, unreachable, timeout: as in TCP. lost: no datagram arrived. not-tried: see `why`.
 */
export const pathOutcomes = ['open', 'refused', 'unreachable', 'timeout', 'lost', 'not-tried'] as const

/** Ports between the nodes, each tried: those that are used today and those that Cilium will use. */
export const pathsSchema = z.array(
  z.object({
    from: z.string(),
    to: z.string(),
    /** The target node's address in Kubernetes. */
    address: z.string(),
    protocol: z.enum(['tcp', 'udp', 'icmp']),
    /** 0 for ICMP. */
    port: z.number(),
    /** What the port is for, such as "Cilium's tunnel". */
    what: z.string(),
    outcome: z.enum(pathOutcomes),
    /** Whether a program was known to listen there. If none does, `refused` means that the node was reached. */
    listening: z.boolean(),
    why: z.string().nullable(),
  }),
)
export type PathsFacts = z.infer<typeof pathsSchema>

/** What a path leads to, as `namespace/name`. Absent: no such thing, or facts of an earlier release. */
const behind = {
  /** The Service behind a NodePort, an external address or an ingress. */
  service: z.string().exactOptional(),
  /** The pod that has a host port. */
  pod: z.string().exactOptional(),
}

/** An address that the operator's machine has tried. */
export const triedAddressSchema = z.object({
  /** For people to read. */
  what: z.string(),
  address: z.string(),
  port: z.number(),
  outcome: z.enum(['open', 'refused', 'unreachable', 'timeout', 'other']),
  /** Absent: it answered, or an earlier release tried it only once. */
  hasRepeated: z.literal(true).exactOptional(),
})

/** Addresses at which clients outside the cluster reach Services and host ports. */
export const exposedPortsSchema = z.array(
  triedAddressSchema.extend({
    /** Absent in facts of an earlier release. */
    kind: z.enum(['load-balancer', 'node-port', 'host-port']).exactOptional(),
    ...behind,
  }),
)
export type ExposedPortsFacts = z.infer<typeof exposedPortsSchema>

export const pathKinds = [
  'pod-to-node',
  'node-to-pod',
  'host-port',
  'node-port',
  'load-balancer',
  'ingress',
  'aggregated-api',
  'webhook',
] as const

/** A path into or out of the cluster, tried from a node, a pod or the API server. */
export const trafficPathSchema = pathSchema.omit({ ipv6: true }).extend({
  kind: z.enum(pathKinds),
  fromNode: z.string().nullable(),
  /** The destination for people to read. */
  what: z.string(),
  /** null: the API server chooses it, or there is none. */
  address: z.string().nullable(),
  outcome: z.enum(attemptClasses),
  /** Of an HTTP answer. */
  status: z.number().exactOptional(),
  ...behind,
})
export type TrafficPath = z.infer<typeof trafficPathSchema>

export const datagramKinds = [
  'node-to-pod',
  'pod-to-pod',
  'service',
  'node-port',
  'host-port',
  'load-balancer',
] as const

/** UDP datagrams of several sizes on one path. */
export const datagramsSchema = pathSchema.extend({
  /** The same for as long as some pod stands for each end. */
  id: z.string(),
  kind: z.enum(datagramKinds),
  fromNode: z.string(),
  /** The destination for people to read. */
  what: z.string(),
  address: z.string(),
  /** The pods of which one gets them, each with its own port. */
  receivers: z.array(z.object({ pod: z.string(), node: z.string(), port: z.number() })),
  /** Their payloads, the smallest first. */
  sentBytes: z.array(z.number()),
  /** null: they could not be sent or counted. */
  arrivedBytes: z.array(z.number()).nullable(),
})
export type Datagrams = z.infer<typeof datagramsSchema>

/** From a pod to a machine outside the cluster. */
export const egressSchema = pathSchema.extend({
  fromNode: z.string(),
  address: z.string(),
  /** The name of the recorded flow that it stands for. Absent: the machine is the node's gateway or DNS server. */
  flow: z.string().exactOptional(),
  outcome: z.enum(attemptClasses),
  /** The best answer that a node itself got. Absent: the pod's connection was accepted. */
  control: z.enum(attemptClasses).exactOptional(),
})
export type Egress = z.infer<typeof egressSchema>

/** A pair of which the cluster's objects say whether it must connect. */
const triedSchema = pairSchema.extend({
  fromNode: z.string(),
  toNode: z.string().nullable(),
  /** By NetworkPolicies, as Cilium reads them. */
  allowed: z.boolean(),
  /** The same as kube-router reads them. It differs for an ipBlock that contains pods: docs/policies.md#ipblock */
  allowedBefore: z.boolean(),
  /** Of all attempts. One that answered stands last. */
  outcomes: z.array(z.enum(attemptClasses)),
})

/**
 * `passed`: all data arrived. `stuck`: the connection opened, but data larger than a packet did not arrive. `unknown`: no
 * connection, or the other end closed it too early.
 */
export const largeResults = ['passed', 'stuck', 'unknown'] as const

/** Which connections work on a migrated cluster, for comparison with what its objects say. */
export const probedSchema = z.object({
  policies: z.array(triedSchema),
  /** The number of Cilium's own policies. They also decide who may connect. */
  otherPolicies: z.number(),
  dns: z.array(triedSchema),
  /** `direct`: the same pod from the same source, by the pod's own address. */
  hostPorts: z.array(triedSchema.extend({ direct: pairSchema, pod: z.string() })),
  /** By the id of such a pair: whether it connects. */
  direct: z.record(z.string(), z.boolean()),
  /** Data larger than a packet, sent from pods on one node to pods on another. */
  large: z.array(
    z.object({
      fromNode: z.string(),
      toNode: z.string(),
      /** One for each pair that was tried. Empty: no pair connects in this direction. */
      results: z.array(pathSchema.omit({ ipv6: true }).extend({ result: z.enum(largeResults) })),
    }),
  ),
  /** Whether a datagram to the tunnel's port passes the other node's firewall. Only between nodes where nothing else has passed. */
  tunnels: z
    .array(z.object({ fromNode: z.string(), toNode: z.string(), port: z.number(), isOpen: z.boolean() }))
    .exactOptional(),
})
export type ProbedState = z.infer<typeof probedSchema>

/** A bare sandbox that a check has started on a node. */
export interface NewPod {
  node: string
  /** Why none was started, and why it got no network. */
  untried: string | null
  failure: string | null
  /** `to` as in a pair, or `itself` for the node's connection to the sandbox. */
  paths: { to: string; port: number; outcome: (typeof attemptClasses)[number] }[]
}

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** null until it is read. */
    reachability: ReachabilityFacts | null
    /** Absent until they are read. */
    paths?: PathsFacts
    entrances?: ExposedPortsFacts
    /** The traffic paths, under the key that stored facts have. Present only if they were asked for when these facts were read. */
    ways?: TrafficPath[]
    /** The same. */
    datagrams?: Datagrams[]
    /** The same. */
    exits?: Egress[]
    /** The pods that were deleted before the probes of this reading had ended, as `namespace/pod`. Absent: none. */
    ended?: string[]
    /** As `ways`. null: the cluster is not migrated. */
    probed?: ProbedState | null
    /** Only just after a check has read them, and never saved. */
    newPods?: NewPod[]
  }
}
