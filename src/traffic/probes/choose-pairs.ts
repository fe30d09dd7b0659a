/** Chooses the pairs that stand for the cluster: for a baseline, a run, the switch and `verify`. Pure. */

import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { isDualStack } from '../../model/facts/ipv6.ts'
import { type Candidate, type ChosenPair, candidates, withoutTraits } from './candidates.ts'
import { nextNode } from './node-paths.ts'
import { overIpv6, type Pair, type PairSort, type Path, pair, pairId, uniquePairs } from './pairs.ts'
import { compareText, pickVaried } from './pick.ts'
import { representativePods, sourcesOf } from './representatives.ts'

/** At most this many pairs of each sort, by whether policies allow or deny them. About 60 in total, and half as many again over IPv6. */
const quotas: Record<PairSort, { allowed: number; denied: number }> = {
  'same-node': { allowed: 8, denied: 3 },
  'cross-node': { allowed: 12, denied: 5 },
  service: { allowed: 8, denied: 2 },
  node: { allowed: 6, denied: 3 },
  'host-port': { allowed: 6, denied: 1 },
  dns: { allowed: 6, denied: 1 },
  api: { allowed: 4, denied: 1 },
  external: { allowed: 4, denied: 0 },
}

/** In addition: pairs from nodes whose hostNetwork pods a policy means to allow, but does not match. */
const meantQuota = 8

/**
 * Covers all sorts, allowed and denied pairs, and ends that policies select or do not. The same candidates give the same pairs.
 * @param share how much of the quotas to use, 0 to 1
 * @param recorded ids that are all taken. Otherwise one pod more or less would change most of the choice.
 */
export function chooseAmong(found: readonly Candidate[], share = 1, recorded: readonly string[] = []): ChosenPair[] {
  const all = uniquePairs(found)
  const ofFamily = (isIpv6: boolean) => all.filter(({ ipv6 = false }) => ipv6 === isIpv6)
  const again = new Set(recorded)
  return uniquePairs([
    ...withinQuotas(ofFamily(false), share, recorded),
    ...withinQuotas(ofFamily(true), share / 2, recorded),
    ...all.filter(({ id }) => again.has(id)),
  ]).map(withoutTraits)
}

function withinQuotas(found: readonly Candidate[], share: number, first: readonly string[]): Candidate[] {
  const chosen: Candidate[] = []
  /** The same number from each group, as far as possible. */
  function pickEvenly(list: readonly Candidate[], quota: number, groupOf = bySelection): void {
    const count = Math.ceil(quota * share)
    const groups = [...Map.groupBy(list, groupOf)]
      .toSorted(([a], [b]) => compareText(a, b))
      .map(([, group]) => pickVaried(group, count, first, chosen))
    const inTurn = Array.from({ length: count }, (_, at) => groups.flatMap((group) => group[at] ?? []))
    chosen.push(...inTurn.flat().slice(0, count))
  }
  const meant = found.filter((one) => one.meant)
  pickEvenly(meant, meantQuota, ({ allowed }) => String(allowed))
  for (const [sort, quota] of Object.entries(quotas)) {
    const list = found.filter((one) => one.sort === sort && !chosen.includes(one))
    const mayConnect = list.filter(({ allowed }) => allowed ?? sort !== 'node')
    const denied = list.filter(({ allowed }) => allowed === false)
    pickEvenly(mayConnect, quota.allowed)
    pickEvenly(denied, quota.denied)
  }
  // One route or tunnel can fail by itself. A small cluster can afford a pair for each direction between its nodes.
  const directions = Map.groupBy(
    found.filter(({ sort, allowed }) => sort === 'cross-node' && allowed),
    ({ fromNode, toNode }) => `${fromNode} ${toNode}`,
  )
  const untried = [...directions.values()].filter((list) => !list.some((one) => chosen.includes(one)))
  if (untried.length <= quotas['cross-node'].allowed * share)
    for (const list of untried) chosen.push(...pickVaried(list, 1, first, chosen))
  return chosen
}

/** Releases of Cilium have differed in whether an ipBlock matches pods and nodes, so each sort has such a pair, and has it first. */
const bySelection = (one: Candidate) => (one.byRange ? 'by range' : `${one.fromSelected} ${one.toSelected}`)

/** The pairs of a run. It tries host ports with the paths into the cluster, which know what Cilium changes there. */
export function choosePairs(
  facts: Facts,
  externalTargets: readonly string[] = [],
  share = 1,
  recorded: readonly Path[] = [],
): Pair[] {
  const found = candidates(facts, { externalTargets, recorded }).filter(({ sort }) => sort !== 'host-port')
  return [
    ...chooseAmong(found, share, recorded.map(pairId)),
    ...(isDualStack(facts.kube) ? toNodesOverIpv6(facts, share, recorded) : []),
  ].map(({ id, from, to, port, kind, ipv6 }) => ({ id, from, to, port, kind, ...(ipv6 && { ipv6 }) }))
}

const kubeletPort = 10_250
const toNodesQuota = 4

/** The paths into and out of the cluster are tried over IPv4 alone. */
function toNodesOverIpv6(facts: Facts, share: number, recorded: readonly Path[]): Pair[] {
  const names = Object.keys(facts.nodes).toSorted(compareText)
  const sources = representativePods(
    sourcesOf(facts),
    facts,
    recorded.map(({ from }) => from),
  )
  const toNodes = sources.flatMap((from) =>
    names.map((name) => ({
      ...pair(namespacedName(from), `node:${name}`, kubeletPort),
      traits: [`${from.node}>${name}`],
    })),
  )
  const toNodePorts = facts.kube.services
    .filter(({ clusterIp6 }) => clusterIp6 !== undefined)
    .flatMap(({ ports }) => ports.flatMap(({ protocol, nodePort }) => (protocol === 'TCP' && nodePort) || []))
    .flatMap((port) =>
      names.map((name) => ({
        ...pair(`node:${nextNode(names, name)}`, `node-port:${name}`, port),
        traits: [name, `${port}`],
      })),
    )
  return [toNodes, toNodePorts].flatMap((list) =>
    pickVaried(list.map(overIpv6), Math.ceil(toNodesQuota * share), recorded.map(pairId)),
  )
}
