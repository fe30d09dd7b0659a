import { z } from 'zod'

const count = z.int().nonnegative()

/**
 * How an attempt can fail. `reset`: the server's kernel said that nothing listens. `late`: it had to be sent again. `unheard`: that
 * too, although the answer had reached the client's node.
 */
export const failureKinds = [
  'refused',
  'refused-at-first',
  'reset',
  'unreachable',
  'silent',
  'late',
  'unheard',
  'dns-error',
  'stalled',
  'too-large',
] as const
export type FailureKind = (typeof failureKinds)[number]

/** Where the packets of a failing connection were last seen. */
export const traceSchema = z.object({
  /**
   * `client`: they never left the client's pod. `node`: `node` did not pass them on. `between`: they, or their answers, were lost
   * between `node` and `toNode`. `server`: they reached it. `outside`: they left the cluster.
   */
  place: z.enum(['client', 'node', 'between', 'server', 'outside']),
  node: z.string(),
  toNode: z.string().nullable(),
  /** Who has logged that it stopped them: `kube-router`, or `Cilium: REASON`. */
  refuser: z.string().nullable(),
})
export type Trace = z.infer<typeof traceSchema>

const shareSchema = z.object({ tried: count, failed: count })

/** All attempts of one workload to reach one port of another. */
export const connectionSchema = z.object({
  /** `namespace/workload`, `node NAME`, an address, or `internet`. */
  client: z.string(),
  /** The same, or `service namespace/name` if no single workload is behind it. */
  server: z.string(),
  port: z.int(),
  protocol: z.enum(['tcp', 'udp']),
  /** Who tried it: the client itself, our probes from the client's network, or our probes from its pods as they started. */
  by: z.enum(['client', 'probes', 'probes-of-new-pods']),
  /** `mean-to-allow`: a policy names the client by its labels, but the client is on the host network. Or see `droppedRanges`. */
  policies: z.enum(['allow', 'forbid', 'mean-to-allow', 'unknown']),
  /** The policies whose ipBlock allows it, although the Cilium that runs drops it. */
  droppedRanges: z.array(z.string()).exactOptional(),
  tried: count,
  failed: z.partialRecord(z.enum(failureKinds), count),
  /** Failures while one of the two pods was being replaced. They are not among `tried`. */
  inRollout: count,
  /** null: the client is no Job. */
  jobs: shareSchema.nullable(),
  /** The Service that the client called, as `namespace/name`. */
  service: z.string().nullable(),
  serviceLacks: z.enum(['pods', 'port']).nullable(),
  /** Every failure came while one of the two pods was new. */
  whileNew: z.boolean(),
  /** The address that a node gave the client, if the policies forbid that one. */
  maskedAs: z.string().nullable(),
  trace: traceSchema.nullable(),
})
export type Connection = z.infer<typeof connectionSchema>

/** A workload whose pods failed, restarted or stopped being ready. */
export const troubleSchema = z.object({
  workload: z.string(),
  isJob: z.boolean(),
  failed: count,
  restarts: count,
  unready: count,
})
export type Trouble = z.infer<typeof troubleSchema>

/** What the workloads themselves did while the cluster was watched. */
export const observedSchema = z.object({
  /** The nodes that listened. */
  nodes: z.array(z.string()),
  /** They begin before the probes, and end after them. */
  listened: z.object({ fromMs: z.number(), untilMs: z.number() }).optional(),
  connections: z.array(connectionSchema),
  troubles: z.array(troubleSchema),
})
export type Observed = z.infer<typeof observedSchema>

export const failedOf = ({ failed }: Pick<Connection, 'failed'>): number =>
  Object.values(failed).reduce((sum, one) => sum + one, 0)

/** `notes/backup -> notes/db:5432/tcp` */
export const connectionName = ({ client, server, port, protocol }: Connection): string =>
  `${client} -> ${server.includes(':') ? `[${server}]` : server}:${port}/${protocol}`

/** Adds up those with the same ends that were tried in the same way. */
export function joined(all: readonly Connection[]): Connection[] {
  const groups = Map.groupBy(all, (one) => `${connectionName(one)} ${one.by} ${one.policies}`)
  return [...groups.values()].flatMap((group) => {
    const sum = (of: (one: Connection) => number) => group.reduce((total, one) => total + of(one), 0)
    const failing = group.filter((one) => failedOf(one) > 0).toSorted((a, b) => failedOf(b) - failedOf(a))
    const traces = failing.flatMap(({ trace }) => trace ?? [])
    const [leading] = [...failing, ...group]
    if (leading === undefined) return []
    const kinds = failureKinds.map((kind) => [kind, sum(({ failed }) => failed[kind] ?? 0)] as const)
    return {
      ...leading,
      tried: sum(({ tried }) => tried),
      failed: Object.fromEntries(kinds.filter(([, number]) => number > 0)),
      inRollout: sum(({ inRollout }) => inRollout),
      whileNew: failing.length > 0 && failing.every(({ whileNew }) => whileNew),
      maskedAs: failing.find(({ maskedAs }) => maskedAs !== null)?.maskedAs ?? null,
      trace: traces.find(({ refuser }) => refuser !== null) ?? traces[0] ?? null,
    }
  })
}
