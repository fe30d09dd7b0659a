/** What the nodes' program reads for a baseline: node-program/internal/baseline. None changes anything. Times are the node's. */
import { z } from 'zod'
import { address, asking, ms, nothing, request } from '../../access/program/request.ts'

const sample = z
  .object({
    atMs: ms,
    /** What `reduce` has printed. null: the same as for the sample before. */
    state: z.string().nullable(),
  })
  .meta({ go: 'Sample' })

/** `version` is empty if the program's file shows none. */
const writer = z
  .object({ uid: z.string().max(40), version: z.string().max(20), program: z.string().max(255) })
  .meta({ go: 'Writer' })

const port = z.int().min(0).max(65_535)
const count = z.int().min(0)

/** Attempts to connect, or questions to DNS, that had the same ends and the same outcome on one node. */
const opening = z
  .object({
    client: address,
    /** `namespace/name`, if the client is a pod of this node. */
    pod: z.string().max(320),
    /** The client's address, and the server's, after this node has translated them. */
    seenAs: address,
    server: address,
    port,
    called: address,
    calledPort: port,
    protocol: z.enum(['tcp', 'udp']),
    outcome: z.enum([
      'answered',
      'late',
      'unheard',
      'refused-at-first',
      'refused',
      'reset',
      'unreachable',
      'silent',
      'dns-error',
      'stalled',
    ]),
    /** `kube-router` or `Cilium: REASON`, if that has logged the packet. Both log only samples. */
    refuser: z.string().max(80),
    /** The question was last seen on its way out of an interface. */
    isPassedOn: z.boolean(),
    isProbe: z.boolean(),
    count,
    firstMs: ms,
    lastMs: ms,
  })
  .meta({ go: 'Opening' })
export type Opening = z.infer<typeof opening>

export const baselineRequests = {
  /** Listens until `read-openings` comes with the same token, or else for `forMs`: node-program/internal/openings. */
  'watch-openings': request(z.object({ token: z.string(), forMs: ms }), nothing),
  'read-openings': request(
    z.object({ token: z.string() }),
    z.object({
      openings: z.array(opening).max(10_000),
      lostPackets: count,
      /** Attempts for which there was no room. */
      leftOut: count,
      problems: z.array(z.string().max(400)).max(5),
    }),
  ),
  /**
   * Samples the filter tables for `lengthMs`, with the programs that the script `savers` names and the awk program `reduce`.
   * The requests before it have used `spentMs` of CPU time in `sinceMs`. `dueMs`: when the next sample may be taken.
   */
  'sample-rejects': request(
    z.object({ lengthMs: ms, spentMs: ms, sinceMs: ms, savers: z.string(), reduce: z.string() }),
    z.object({
      beginMs: ms,
      endMs: ms,
      dueMs: ms,
      cpuMs: ms,
      samples: z.array(sample),
      /** Why samples failed, in the words of iptables-save. */
      failures: z.array(z.string().max(200)),
    }),
  ),
  /** Both texts are empty if nothing answers on the loopback. */
  'read-kube-proxy': request(
    nothing,
    z.object({ atMs: ms, mode: z.string().regex(/^[a-z]{0,20}$/), metrics: z.string() }),
  ),
  /** What containers have logged of the xtables lock since then, and those that can write the node's rules. */
  'read-containers': request(
    z.object({ sinceMs: ms }),
    z.object({ lockMessages: z.array(z.string().max(400)), writers: z.array(writer).max(20) }),
  ),
}

export const askBaseline = asking(baselineRequests)
