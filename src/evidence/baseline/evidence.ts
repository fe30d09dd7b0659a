import { z } from 'zod'
import { factsSchema } from '../../collect/schema.ts'
import { flowsSchema } from '../../traffic/flows/facts.ts'
import { attemptClasses } from '../../traffic/probes/facts.ts'
import { pairSchema, pairSorts } from '../../traffic/probes/pairs.ts'
import { observedSchema, traceSchema } from './observed/schema.ts'

const milliseconds = z.number()
const count = z.int().nonnegative()

/** A watched pair, and how each attempt to connect ended. */
const seriesSchema = pairSchema.extend({
  fromNode: z.string(),
  /** null: not a pod of this cluster. */
  toNode: z.string().nullable(),
  address: z.string(),
  sort: z.enum(pairSorts),
  /** Whether a NetworkPolicy selects this end in its direction: the source for egress, the destination for ingress. */
  fromSelected: z.boolean(),
  toSelected: z.boolean(),
  /** What all NetworkPolicies together say. null: unknown, because the address belongs to nothing in the cluster. */
  allowed: z.boolean().nullable(),
  /** Start by the operator's clock, duration, outcome, and for http the time until the first byte. */
  attempts: z.array(z.tuple([milliseconds, milliseconds, z.enum(attemptClasses), milliseconds.nullable()])),
  /** The source address that the other end reports. null: it reports none. Absent: not asked. */
  sourceSeen: z.string().nullable().exactOptional(),
  /** Absent: none failed, or the nodes did not see where. */
  trace: traceSchema.exactOptional(),
  /** How many of those that connected had to be sent again. Absent: none, or not counted. */
  late: count.exactOptional(),
  /** Large packets did not arrive. Absent: they did, or none were sent. */
  isLargeLost: z.literal(true).exactOptional(),
})
export type Series = z.infer<typeof seriesSchema>

/** A pod that was created while the cluster was watched, and its first attempts to connect to one server. Policies allow them. */
const freshPodSchema = z.object({
  /** `namespace/pod` */
  pod: z.string(),
  /** Absent in baselines of an older version. */
  workload: z.string().exactOptional(),
  node: z.string(),
  owner: z.string().nullable(),
  /** `namespace/pod` */
  to: z.string(),
  port: z.number(),
  /** Start by the operator's clock, duration, outcome. The first is made as soon as the pod has a network. */
  attempts: z.array(z.tuple([milliseconds, milliseconds, z.enum(attemptClasses)])),
})
export type FreshPod = z.infer<typeof freshPodSchema>

/** Samples of kube-router's REJECT counters on one node. Times by the operator's clock. */
export const rejectSamplesSchema = z.object({
  node: z.string(),
  /** When samples were taken. More than a second apart if one takes more than 2 % of a core. */
  samplesMs: z.array(milliseconds),
  /** CPU time of the sampling as a share of the time watched, 0 to 1. */
  cpuShare: z.number().nonnegative(),
  /** When kube-router had rewritten its chains. Their names then change. */
  reconcilesMs: z.array(milliseconds),
  /** Packets rejected since the previous sample, by pod. Counter resets are taken into account. Zeros are left out. */
  rejects: z.array(
    z.object({ namespace: z.string(), pod: z.string(), increments: z.array(z.tuple([milliseconds, count])) }),
  ),
  /** Samples that caught a pod's chain in use while no rule in it could allow a packet. */
  gaps: z.array(
    z.object({
      atMs: milliseconds,
      namespace: z.string(),
      pod: z.string(),
      what: z.enum(['policy-chain-missing', 'policy-chain-empty']),
    }),
  ),
  /** What could not be sampled, and why. null: nothing was missed. */
  problem: z.string().nullable(),
})
export type RejectSamples = z.infer<typeof rejectSamplesSchema>

/** A change in the API that makes kube-router rewrite its rules. */
export const churnSchema = z.object({
  atMs: milliseconds,
  kind: z.enum(['Pod', 'EndpointSlice', 'NetworkPolicy', 'Namespace']),
  verb: z.enum(['added', 'modified', 'deleted']),
  namespace: z.string(),
  name: z.string(),
  /** The owner, such as `ReplicaSet/web`. For a Job's pod, the Job's CronJob: `CronJob/report`. null: none. */
  owner: z.string().nullable(),
})
export type Churn = z.infer<typeof churnSchema>

/** What can slow down or break packet handling on a node. null: it could not be read, and `problems` says why. */
export const nodeSignalsSchema = z.object({
  kubeProxy: z
    .object({
      mode: z.string().nullable(),
      /** While watched, estimated from the histogram. null: there was no sync. */
      syncP99Ms: milliseconds.nullable(),
      syncs: count,
      lastSyncAgeMs: milliseconds.nullable(),
      /** Endpoint changes that kube-proxy had not written yet, at each sample. */
      pendingChanges: z.array(z.tuple([milliseconds, count])),
    })
    .nullable(),
  /** Log lines about a held xtables lock, while watched. */
  xtablesLock: z.object({ messages: count, perMinute: z.number(), examples: z.array(z.string()) }).nullable(),
  /** The iptables programs on this node: the host's, K3s' own, and those in containers that can write rules. */
  iptables: z.array(
    z.object({ where: z.string(), version: z.string(), backend: z.enum(['nft', 'legacy']).nullable() }),
  ),
  /** The number of rules in each table of each rule set. Key: `ip-nft filter`. */
  ruleCounts: z.record(z.string(), count),
  /** Rules that lost their match condition, such as a bare DROP in KUBE-FIREWALL. */
  malformedRules: z.array(z.string()),
  conntrack: z.object({ count, max: count }).nullable(),
  /** Restarts of this node's CNI pods: cilium, calico, flannel as a DaemonSet. K3s' own flannel is no pod. */
  cniRestarts: z.array(z.object({ pod: z.string(), restarts: count, startedMs: milliseconds.nullable() })),
  /** Pods that wait for a sandbox. */
  stuckSandboxes: z.array(z.object({ pod: z.string(), waitingMs: milliseconds, reason: z.string() })),
  problems: z.array(z.string()),
})
export type NodeSignals = z.infer<typeof nodeSignalsSchema>

/** The state of a pod's network namespace. */
export const podNetworkSchema = z.object({
  namespace: z.string(),
  pod: z.string(),
  node: z.string(),
  /** Repeated route look-ups for each destination. */
  routes: z.array(z.object({ destination: z.string(), asked: count, unicast: count, answers: z.array(z.string()) })),
  neighbours: z.array(z.object({ address: z.string(), state: z.string() })),
  multicastGroups: z.array(z.string()),
  sockets: z.object({ tcp: count, tcpListening: count, udp: count, timeWait: count }),
  /** Netfilter tables in the namespace itself. Normally there are none. */
  netfilterTables: z.array(z.string()),
  /** Policy routing rules other than the kernel's three. */
  foreignRules: z.array(z.string()),
})
export type PodNetwork = z.infer<typeof podNetworkSchema>

/** Everything that was measured while a cluster was watched. Plain JSON: `migrate baseline` saves it. */
export const evidenceSchema = z.object({
  format: z.literal(1),
  cluster: z.string(),
  /** uid of the namespace kube-system. A baseline is only compared with its own cluster. */
  clusterId: z.string(),
  fromMs: milliseconds,
  untilMs: milliseconds,
  /** The facts at the beginning. */
  facts: factsSchema,
  series: z.array(seriesSchema),
  rejects: z.array(rejectSamplesSchema),
  churn: z.array(churnSchema),
  signals: z.record(z.string(), nodeSignalsSchema),
  podNetworks: z.array(podNetworkSchema),
  /** Absent in baselines of an older version. */
  freshPods: z.array(freshPodSchema).exactOptional(),
  /** Absent in baselines of an older version. */
  observed: observedSchema.exactOptional(),
  /** Only of `migrate baseline` on flannel, from 0.10.0 on. */
  flows: flowsSchema.exactOptional(),
  /** What could not be measured, as text. */
  notMeasured: z.array(z.string()),
})
export type Evidence = z.infer<typeof evidenceSchema>
