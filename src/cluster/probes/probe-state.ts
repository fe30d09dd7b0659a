import type { Nodes } from '../../access/ssh/node.ts'
import type { Facts } from '../facts/facts.ts'
import { probePaceOf } from '../host/pace.ts'
import { ruleName } from '../policies/cilium-rules.ts'
import type { AttemptClass } from './attempts.ts'
import { chooseForEachPod, type StatePair, serversToTry } from './choose-for-each-pod.ts'
import type { largeResults, ProbedState } from './facts.ts'
import { destinationText, locate, type Pair, type Target, uniquePairs } from './pairs.ts'
import { measure, measureRepeatedly } from './reachability.ts'
import { attemptsOfRounds } from './repeats.ts'
import { askProbe } from './requests.ts'
import { isWary, looksLikeHttp } from './spared.ts'

/** A pair and the outcomes of its attempts. */
export type Tried<P extends Pair = StatePair> = P & { outcomes: AttemptClass[] }
export type LargeResult = (typeof largeResults)[number]
export type LargePath = ProbedState['large'][number]

export const connects = ({ outcomes }: Pick<Tried, 'outcomes'>): boolean => outcomes.at(-1) === 'ok'

const pairsPerPath = 2
const largeTimeoutMs = 30_000

/** Tries connections that represent the cluster. Changes nothing. */
export async function probeState(nodes: Nodes, facts: Facts): Promise<ProbedState> {
  const asked = await measure(nodes, serversToTry(facts), facts)
  const answering = new Set(asked.filter(({ outcome }) => outcome === 'ok').map(destinationText))
  const { policies, dns, hostPorts } = chooseForEachPod(facts, answering)
  const direct = hostPorts.map((one) => one.direct)
  const all = uniquePairs([...direct, ...policies, ...dns, ...hostPorts.map((one) => ({ ...one, allowed: true }))])
  const tries = await measureRepeatedly(nodes, all, facts)
  const tried = <P extends Pair>(list: readonly P[]) =>
    list.flatMap((one): Tried<P>[] => {
      const outcomes = tries.get(one.id)?.map(({ outcome }) => outcome)
      return outcomes ? [{ ...one, outcomes }] : []
    })
  return {
    policies: tried(policies),
    otherPolicies: new Set(facts.kube.cilium.rules?.map(ruleName)).size,
    dns: tried(dns),
    hostPorts: tried(hostPorts),
    direct: Object.fromEntries(direct.map(({ id }) => [id, tries.get(id)?.at(-1)?.outcome === 'ok'])),
    large: await largePaths(
      nodes,
      facts,
      tried(policies).filter((one) => connects(one) && !isWary(facts, one)),
    ),
  }
}

/** Sends large data from each node to each other one, through pairs that connect. Their servers see these connections. */
async function largePaths(nodes: Nodes, facts: Facts, connecting: readonly StatePair[]): Promise<LargePath[]> {
  const names = Object.keys(facts.nodes)
  // Pods first: the node itself uses the same tunnel and will do if there are none. Then web servers, which expect strangers.
  const rank = (one: StatePair) => 2 * Number(one.from.startsWith('node:')) + Number(!looksLikeHttp(facts, one))
  const paths = names.flatMap((fromNode) =>
    names
      .filter((toNode) => toNode !== fromNode)
      .map((toNode) => ({
        fromNode,
        toNode,
        pairs: connecting
          .filter((one) => one.fromNode === fromNode && one.toNode === toNode)
          .toSorted((a, b) => rank(a) - rank(b))
          .slice(0, pairsPerPath),
      })),
  )
  const targets = locate(
    paths.flatMap(({ pairs }) => pairs),
    facts,
  )
  const found = await Promise.all([...targets].map(([name, list]) => sendLarge(nodes, facts, name, list)))
  const results = new Map(found.flatMap((one) => [...one]))
  return paths.map(({ fromNode, toNode, pairs }) => ({
    fromNode,
    toNode,
    results: pairs.map(({ id, from, to, port }) => ({ from, to, port, result: results.get(id) ?? 'stuck' })),
  }))
}

/** Results by Pair.id. */
async function sendLarge(
  nodes: Nodes,
  facts: Facts,
  node: string,
  targets: readonly Target[],
): Promise<Map<string, LargeResult>> {
  const how = { mode: 'read', timeoutMs: largeTimeoutMs * probePaceOf(facts, node) } as const
  const found = new Map<string, LargeResult>()
  // Its server sees each attempt, so a round has only one.
  for (const _round of attemptsOfRounds) {
    const left = targets.filter(({ id }) => (found.get(id) ?? 'stuck') === 'stuck')
    if (left.length === 0) break
    const { results } = await askProbe(nodes.get(node), 'large-packets', { targets: left }, how)
    for (const { id, result } of results) found.set(id, result)
  }
  return found
}
