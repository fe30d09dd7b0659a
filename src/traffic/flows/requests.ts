/** The services that note flows: node-program/internal/flows, and docs/flows.md for the limits. */
import { z } from 'zod'
import { address, asking, ms, nothing, range, request } from '../../access/program/request.ts'

/** What a node needs to name the ends of a flow. */
const naming = z
  .object({
    /** What ends a pod's name, but not its workload's: a regular expression. */
    suffix: z.string(),
    /** The node's addresses, IPv4 first, and those of all nodes. */
    own: z.array(address),
    nodes: z.array(address),
  })
  .meta({ go: 'Naming' })
export type Naming = z.infer<typeof naming>

/** What a watcher must know of the plan. */
const watchList = z
  .object({
    /** They were answered on flannel. An end is as in a table, or `at` for a node or a pod whose name this node does not know. */
    worked: z.array(
      z.object({ client: z.string(), server: z.string(), protocol: z.string(), port: z.int() }).meta({ go: 'Worked' }),
    ),
    /** Workloads that may send such a flow's packets with a source that is not their own. */
    routers: z.array(z.string()),
    /** Those that policies name. */
    ranges: z.array(range),
  })
  .meta({ go: 'WatchList' })
export type WatchList = z.infer<typeof watchList>

/** As table.ts reads it. Empty: the node has none. */
const table = z.object({ table: z.string() })

export const flowRequests = {
  /** It goes on with the table that the node has. A recording that is kept is ended only by another that is kept. */
  'record-flows': request(z.object({ naming, forMs: ms, keptMs: ms }), z.object({ isFlannelAlone: z.boolean() })),
  /** Takes a last reading. Then removes everything, unless the recording is kept. */
  'finish-flows': request(nothing, table),
  /** What conntrack has now, if flannel is alone on the node. Changes nothing. */
  'glance-at-flows': request(z.object({ naming }), table),
  /** It begins with an empty table. */
  'watch-flows': request(z.object({ naming, forMs: ms, watchList }), nothing),
  /** Replaces another release's watcher, which leaves its table. */
  'renew-watcher': request(z.object({ watchList }), z.object({ isRenewed: z.boolean() })),
}

export const askFlows = asking(flowRequests)
