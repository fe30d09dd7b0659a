/** What the nodes' program reads for a baseline: node-program/internal/baseline. None changes anything. Times are the node's. */
import { z } from 'zod'
import { asking, ms, nothing, request } from '../../access/program/request.ts'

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

export const baselineRequests = {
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
