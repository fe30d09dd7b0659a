import type { Nodes } from '../../access/ssh/node.ts'
import type { Facts } from '../facts/facts.ts'
import { probePaceOf } from '../host/pace.ts'
import type { ReachabilityFacts } from './facts.ts'
import { type Judged, locate, pairId } from './pairs.ts'
import { askProbe } from './requests.ts'

/** An attempt that takes longer has failed, unless the caller waits longer. */
const usualAttemptMs = 1000
/** Extra time for busy nodes. */
const slackMs = 20_000

/** A measured pair. `said`: the last line that the server sent. */
export type Measured = ReachabilityFacts[number] & { said: string | null }

/**
 * Opens one connection for each pair, on all nodes at the same time, from inside the pods' network namespaces. Pairs whose pods
 * do not exist are missing from the result. Changes nothing.
 * @throws CommandFailedError when a node can't run the nodes' program
 */
export async function measure(
  nodes: Nodes,
  pairs: readonly Judged[],
  facts: Facts,
  attemptMs = usualAttemptMs,
): Promise<Measured[]> {
  const targets = locate(pairs, facts)
  const byId = new Map(pairs.map((pair) => [pair.id, pair]))
  const results = await Promise.all(
    [...targets].map(async ([name, list]) => {
      if (list.length === 0) return []
      const pace = probePaceOf(facts, name)
      const how = { mode: 'read', timeoutMs: (attemptMs + slackMs) * pace } as const
      const request = { targets: list, attemptMs: attemptMs * pace }
      const { attempts } = await askProbe(nodes.get(name), 'connect-probe', request, how)
      const addresses = new Map(list.map((target) => [target.id, target.address]))
      return attempts.flatMap((attempt): Measured[] => {
        const pair = byId.get(attempt.id)
        const address = addresses.get(attempt.id)
        if (!pair || address === undefined) return []
        const { outcome, durationMs, said } = attempt
        const { from, to, port, ipv6 } = pair
        return [{ from, to, address, port, ...(ipv6 && { ipv6 }), outcome, durationMs, said }]
      })
    }),
  )
  const order = new Map(pairs.map(({ id }, index) => [id, index]))
  const place = (one: Measured) => order.get(pairId(one)) ?? 0
  return results.flat().toSorted((a, b) => place(a) - place(b))
}

/** Tries a pair again while it does not do as it should: a single lost packet must not decide. Returns all tries, by Pair.id. */
export async function measureRepeatedly(
  nodes: Nodes,
  pairs: readonly Judged[],
  facts: Facts,
  { mostTries, attemptMs }: { mostTries: number; attemptMs?: number },
): Promise<Map<string, Measured[]>> {
  const tries: Measured[] = []
  let left = pairs
  for (let round = 0; round < mostTries && left.length > 0; round++) {
    const measured = await measure(nodes, left, facts, attemptMs)
    const connects = new Map(measured.map((one) => [pairId(one), one.outcome === 'ok']))
    tries.push(...measured)
    left = left.filter(({ id, allowed = true }) => connects.get(id) !== allowed)
  }
  return Map.groupBy(tries, pairId)
}
