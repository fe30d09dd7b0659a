/** What a cell records. Pure. */
import { z } from 'zod'
import { type Cell, cells, cellsWithPool } from './cells.ts'
import type { Result } from './exchange.ts'

const fates = [
  'arrives',
  'arrives after MTU discovery',
  'arrives after a lost SYN',
  'answer lost',
  'handshake only',
  'lost',
  'name not found',
  'arrives only sometimes',
] as const

export const outcomeSchema = z.object({
  /** A refusal is `lost` too: the kernel limits how many it sends. */
  fate: z.enum(fates),
  /** Whose address the server saw. Not with session affinity, where it depends on the pod that was chosen. */
  source: z.string().optional(),
  /** With session affinity: all connections reached one pod. */
  sticks: z.boolean().optional(),
})
export type Outcome = z.infer<typeof outcomeSchema>

export const recordingSchema = z.object({
  /** What the cluster had. A known difference is excused only where its cause is. */
  cluster: z.object({
    hasCilium: z.boolean(),
    ciliumServesServices: z.boolean(),
    routesNatively: z.boolean(),
    usesDsr: z.boolean(),
    /** Cilium 1.20 or later. */
    balancesAtClient: z.boolean(),
    /** Cilium translates Services at the sockets of pods. */
    balancesInPods: z.boolean(),
    /** The workload is the one for a pool. */
    isForPool: z.boolean(),
    lacksServiceLb: z.boolean(),
    encrypts: z.boolean(),
    isIpv6: z.boolean(),
  }),
  cells: z.record(z.string(), outcomeSchema),
})
export type Recording = z.infer<typeof recordingSchema>

export const cellsOf = ({ isForPool }: Recording['cluster']): readonly Cell[] => (isForPool ? cellsWithPool : cells)

function fateOf({ server, isAnswered, handshake, wasTooBig }: Result): Outcome['fate'] {
  if (server === undefined) return handshake === undefined ? 'lost' : 'handshake only'
  if (!isAnswered) return 'answer lost'
  if (handshake === 'repeated') return 'arrives after a lost SYN'
  return wasTooBig ? 'arrives after MTU discovery' : 'arrives'
}

/** @param results one, or those of all connections of a cell with session affinity */
export function outcomeOf(results: readonly Result[], roleOf: (address: string) => string): Outcome {
  const [first] = results
  if (first === undefined) return { fate: 'name not found' }
  const fate = results.every((one) => fateOf(one) === fateOf(first)) ? fateOf(first) : 'arrives only sometimes'
  const servers = new Set(results.flatMap(({ server }) => server ?? []))
  if (results.length > 1) return { fate, ...(servers.size > 0 && { sticks: servers.size === 1 }) }
  return { fate, ...(first.source !== undefined && { source: roleOf(first.source) }) }
}

export const outcomeText = ({ fate, source, sticks }: Outcome): string =>
  `${fate}${source === undefined ? '' : `, seen from ${source}`}${sticks === undefined ? '' : sticks ? ', sticks' : ', does not stick'}`
