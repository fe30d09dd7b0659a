/** Chooses among the same candidates as choose-pairs.ts, but so that a policy which fails at a single pod is found. Pure. */

import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { ciliumOf, kubeRouter } from '../../cluster/policies/enforcers.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type Candidate, candidates } from './candidates.ts'
import type { ProbedState } from './facts.ts'
import { nextNode } from './node-paths.ts'
import { pairAllowed } from './pair-policies.ts'
import { destinationText, type Pair, pair, uniquePairs } from './pairs.ts'
import { pickVaried } from './pick.ts'
import { listenersOf } from './representatives.ts'

export type StatePair = Omit<ProbedState['policies'][number], 'outcomes'>

/** So many allowed and so many denied pairs. */
const quotas = { toPod: 2, fromPod: 1, dnsOfNamespace: 2 }

/** Connecting to more pods takes too long: each is a handful of connections. */
const serversOf = (facts: Facts) => listenersOf(facts).slice(0, 200)

/** Ports of pods, to be tried from their own node, which policies never stop. It shows whether anything answers there. */
export const serversToTry = (facts: Facts): Pair[] =>
  serversOf(facts).map((pod) => pair(`node:${pod.node}`, namespacedName(pod), pod.ports[0] ?? 0))

/**
 * Pairs to every pod that answers and from every pod, DNS from every namespace, and each host port from the next node.
 * @param answering `destinationText` of those that do
 */
export function chooseForEachPod(facts: Facts, answering: ReadonlySet<string>) {
  const found = candidates(facts, { externalTargets: [], servers: serversOf(facts), enforcer: ciliumOf(facts) })
  const toPods = found
    .filter((one) => answering.has(destinationText(one)) && one.allowed !== null)
    .filter(({ sort, fromNode, toNode }) => sort !== 'node' || fromNode !== toNode)
  const toDns = found.filter(({ sort, ipv6 }) => sort === 'dns' && !ipv6)
  const names = Object.keys(facts.nodes)

  function judged(one: Candidate): StatePair {
    const [{ id, from, to, port, kind, fromNode, toNode }, allowed] = [one, one.allowed ?? true]
    // If it depends on which of a node's addresses kube-router saw, assume that nothing changed.
    const allowedBefore = pairAllowed(facts, one.direct ?? one, kubeRouter) ?? allowed
    return { id, from, to, port, kind, fromNode, toNode, allowed, allowedBefore }
  }
  return {
    policies: uniquePairs([
      ...ofEach(toPods, ({ to }) => to, quotas.toPod),
      ...ofEach(toPods, ({ from }) => from, quotas.fromPod),
    ]).map(judged),
    dns: ofEach(toDns, ({ from }) => from.split('/')[0], quotas.dnsOfNamespace).map(judged),
    hostPorts: found.flatMap((one) =>
      one.direct && one.fromNode === nextNode(names, one.toNode ?? '')
        ? { ...judged(one), direct: one.direct, pod: one.direct.to }
        : [],
    ),
  }
}

const ofEach = (list: readonly Candidate[], groupOf: (one: Candidate) => unknown, count: number): Candidate[] =>
  [...Map.groupBy(list, (one) => `${groupOf(one)} ${one.allowed}`).values()].flatMap((group) =>
    pickVaried(group, count),
  )
