import { z } from 'zod'
import { containerPortSchema } from '../../access/kube/facts.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import type { Egress } from '../probes/facts.ts'

const endSchema = z.discriminatedUnion('kind', [
  /** `namespace/name`, as `flowNameOf` gives it. */
  z.object({ kind: z.literal('workload'), name: z.string() }),
  /** `own-node` is the node of the pod that it connects to. `address`: one that was seen. */
  z.object({ kind: z.literal('node'), name: z.enum(['own-node', 'nodes']), address: z.string() }),
  /** A /24 or /48 outside the cluster, or everything. `behind`: the workload that the node routes it to. */
  z.object({ kind: z.literal('network'), name: z.string(), behind: z.string().exactOptional() }),
  /** A multicast address, or `broadcast`. */
  z.object({ kind: z.literal('group'), name: z.string() }),
])
export type FlowEnd = z.infer<typeof endSchema>

const flowSchema = z.object({
  client: endSchema,
  /** Behind a Service, what got the packets. */
  server: endSchema,
  /** One machine that was called in the server's network. Absent: the server is none, or an earlier release recorded it. */
  host: z.string().exactOptional(),
  /** `tcp`, `udp`, `icmp`, `gre`, …, or the number. */
  protocol: z.string(),
  ipv6: z.literal(true).exactOptional(),
  /** The server's. null: the protocol has none. */
  port: z.number().nullable(),
  /** How the client addressed the server. `node`: by a NodePort or host port. `service`: `namespace/name`. */
  via: z.enum(['direct', 'cluster-ip', 'external-address', 'node']),
  service: z.string().nullable(),
  /** What a pod called, by `node` or `external-address`. Absent: any other flow, or an earlier release recorded it. */
  front: z.object({ address: z.string(), port: z.number() }).exactOptional(),
  /** A pod called a NodePort or host port of its own node. Absent: it did not, or an earlier release recorded it. */
  callsOwnNode: z.literal(true).exactOptional(),
  /** The server saw a node's address instead of the client's. */
  masqueraded: z.boolean(),
  /** Of a group: another pod of the sender's node has a socket on the port. */
  answered: z.boolean(),
  /** When it was seen, by the operator's clock. */
  firstMs: z.number(),
  lastMs: z.number(),
})
export type RecordedFlow = z.infer<typeof flowSchema>

/** Who talked to whom on flannel. */
export const flowsSchema = z.object({
  fromMs: z.number(),
  untilMs: z.number(),
  /** Until when the nodes go on recording. null: they have removed their recorders. */
  goesOnUntilMs: z.number().nullable(),
  flows: z.array(flowSchema),
  /** Those with an established connection when the plan was made. Absent: none, no policies, or an earlier release made it. */
  open: z.array(flowSchema).exactOptional(),
  /** The labels of each CronJob's pods, by workload. Most of the time it has no pod that shows them. */
  cronJobs: z.record(z.string(), z.record(z.string(), z.string())),
  /**
   * The pods that each Deployment, StatefulSet and DaemonSet would make on the pod network, by workload, when the recording was last
   * read. Absent: none, or an earlier release read it.
   */
  controllers: z
    .record(
      z.string(),
      z.object({
        labels: z.record(z.string(), z.string()),
        ports: z.array(containerPortSchema.omit({ hostIp: true })),
      }),
    )
    .exactOptional(),
  /** What is missing, and why. */
  leftOut: z.array(z.string()),
  /** Another machine has the recording. */
  isElsewhere: z.literal(true).exactOptional(),
})
export type Flows = z.infer<typeof flowsSchema>

export interface SeenFlow extends RecordedFlow {
  /** The node that saw it. */
  node: string
  /** The server's, if the table has it. */
  address?: string | undefined
  /** The node that is the server, if one is. */
  serverNode?: string | undefined
  /** Why Cilium dropped it, or no server accepted it, from `firstMs` on without a long break. null: it was answered. */
  reason: string | null
  /** As in a node's table. */
  range?: string | undefined
}

/** What the nodes have seen on Cilium. */
export interface Traffic {
  fromMs: number
  untilMs: number
  /** When the run last changed something. Absent: not known. */
  changedMs?: number
  flows: SeenFlow[]
  /** The nodes at whose own ports a pod was not accepted, as they are now. One that can't be read is missing. */
  servers?: NodeFacts[]
  /** The probes of the flows that a machine outside has not answered, with their controls. */
  exits?: Egress[]
  /** Nodes that have left out flows which the baseline lacks. */
  crowded: string[]
  /** The ports that our probes have tried from each workload. `-`: from a node. */
  probed: { client: string; port: number }[]
  /** Pods that have restarted or stopped being ready since `fromMs`. */
  unwell: { workload: string; text: string }[]
  leftOut: string[]
}

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** Those known when the plan was made. Absent: flannel was not alone, or an earlier release made it. */
    flows?: Flows
    /** In a plan that begins on Cilium: those that were recorded before the move. */
    formerFlows?: Flows
    /** Only just after it was read, and never saved. */
    traffic?: Traffic
  }
}
