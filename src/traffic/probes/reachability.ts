import type { Nodes } from '../../access/ssh/node.ts'
import { probePaceOf } from '../../cluster/host/pace.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { ReachabilityFacts } from './facts.ts'
import { type Judged, locate, pairId } from './pairs.ts'
import { attemptsOfRounds, copies } from './repeats.ts'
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

/** `isForbidden`: policies or a record predict its silence, so one attempt confirms that. */
export type Asked = Judged & { isForbidden?: boolean }

interface Repeating {
  attemptMs?: number
  isAnswer?(outcome: Measured['outcome']): boolean
}

/** Tries each pair until it answers, or its silence has repeated. @returns all attempts by Pair.id, and an answer last */
export async function measureRepeatedly(
  nodes: Nodes,
  pairs: readonly Asked[],
  facts: Facts,
  { attemptMs, isAnswer = (outcome) => outcome === 'ok' }: Repeating = {},
): Promise<Map<string, Measured[]>> {
  const tries: Measured[] = []
  let left = pairs
  for (const count of attemptsOfRounds) {
    const attempts = left.flatMap((one) => copies(one, count))
    const measured = await measure(nodes, attempts, facts, attemptMs)
    tries.push(...measured)
    const byId = Map.groupBy(measured, pairId)
    const isSilent = (id: string) => byId.get(id)?.every(({ outcome }) => !isAnswer(outcome) && outcome !== 'no-netns')
    left = left.filter(({ id, allowed, isForbidden = allowed === false }) => !isForbidden && isSilent(id))
    if (left.length === 0) break
  }
  const rank = ({ outcome }: Measured) =>
    outcome === 'ok' ? 3 : isAnswer(outcome) ? 2 : Number(outcome === 'no-netns')
  return Map.groupBy(
    tries.toSorted((a, b) => rank(a) - rank(b)),
    pairId,
  )
}

/** One result for each pair whose pods exist, in the order of `pairs`. */
export async function measureConfirmed(
  ...[nodes, pairs, ...rest]: Parameters<typeof measureRepeatedly>
): Promise<Measured[]> {
  const tries = await measureRepeatedly(nodes, pairs, ...rest)
  return pairs.flatMap(({ id }) => tries.get(id)?.at(-1) ?? [])
}
