import { join } from 'node:path'
import { z } from 'zod'
import { mustRun } from '../../src/base/program.ts'

export interface Place {
  /** The file of its network namespace. */
  namespace: string
  /** /proc/PID/cgroup of one of its processes. */
  cgroups?: string
  address: string
  /** It answers TCP and UDP on each. */
  ports: readonly number[]
  /** A multicast group that it joins, and answers on its first port. */
  group?: string
}

/** One request and its answer, on a socket of their own. */
export interface Exchange {
  from: string
  protocol: 'TCP' | 'UDP' | 'ICMP' | 'DNS'
  address: string
  port: number
  /** For ICMP, the echo's identifier. */
  sourcePort: number
  /** The socket's mark, which can choose a route. */
  mark: number
  /** Without the packet's headers. At least 12. */
  requestBytes: number
  answerBytes: number
  /** What DNS is asked for. */
  name?: string
}

const resultSchema = z.object({
  /** The place that got the whole request. */
  server: z.string().optional(),
  /** The address that it came from there. */
  source: z.string().optional(),
  sourcePort: z.number().optional(),
  isAnswered: z.boolean(),
  handshake: z.enum(['at once', 'repeated']).optional(),
  /** A datagram was lost, and ICMP told its sender the path's MTU. */
  wasTooBig: z.boolean().default(false),
  /** What DNS answered, if that is one address. */
  found: z.string().optional(),
})
export type Result = z.infer<typeof resultSchema>

/**
 * Runs exchange.py. Python, because Node.js cannot enter a network namespace.
 * @param waitMs for the answers, after the last request
 */
export async function exchange(
  places: Record<string, Place>,
  exchanges: readonly Exchange[],
  waitMs: number,
): Promise<Result[]> {
  const stdin = JSON.stringify({ places, exchanges, waitMs })
  const said = await mustRun(['python3', join(import.meta.dirname, 'exchange.py')], { stdin })
  return z.array(resultSchema).length(exchanges.length).parse(JSON.parse(said))
}
