/** The one list of paths, and what each should do. It begins as the record, and each change of the cluster edits it. Pure. */
import type { Facts } from '../facts/facts.ts'
import { namespacedName } from '../pods/namespaced-name.ts'
import { isUnderRules } from '../policies/cilium-rules.ts'
import { kubeRouter } from '../policies/enforcers.ts'
import { isConclusive } from '../probes/attempts.ts'
import { outside } from '../probes/entrances.ts'
import { isReached } from '../probes/exits.ts'
import type { TrafficPath } from '../probes/facts.ts'
import { flowsOf, pairAllowed } from '../probes/pair-policies.ts'
import { podOf } from '../probes/pairs.ts'
import { sourcesOf } from '../probes/representatives.ts'
import { movesOf, toNewAddresses } from './addresses.ts'
import { closureFinder } from './closed-ports.ts'
import { newClientFinder } from './intended.ts'
import { type PathFamily, pathsOf, type Tried } from './paths.ts'
import { standInFor } from './successors.ts'
import type { Edit, Should } from './verdict.ts'

export interface Listed {
  path: Tried
  should: Should
  /** Why no result of it can prove a fault. */
  doubt?: Edit | null
}

/** The record, with the paths to the addresses that Services have gained. */
function recordedPaths(before: Facts, now: Facts, families: readonly PathFamily[]): Tried[] {
  const recorded = pathsOf(before, families)
  return [...recorded, ...toNewAddresses(recorded, movesOf(before, now))]
}

/** What the nodes and their pods must try again. A client that is gone is replaced by a pod of its node that is alike. */
export function waysToTry(before: Facts, now: Facts): TrafficPath[] {
  const sources = sourcesOf(now)
  const [running, byNode] = [new Set(sources.map(namespacedName)), Map.groupBy(sources, ({ node }) => node)]
  return recordedPaths(before, now, ['ways']).flatMap((path) => {
    if (path.sort !== 'way') return []
    const gone = running.has(path.from) ? undefined : podOf(before, path.from)
    const standIn = gone && standInFor(now.kube, gone, byNode.get(path.fromNode) ?? [])
    return standIn ? { ...path, from: namespacedName(standIn) } : path
  })
}

/** @param before in which replaced pods have the names of their successors */
export function listOfRecord(before: Facts, now: Facts, families: readonly PathFamily[]): Listed[] {
  const closureOf = closureFinder(before, now)
  const compared = families.filter((family) => family !== 'probed')
  return recordedPaths(before, now, compared).flatMap((path): Listed | [] => {
    if (path.result === 'untried') return []
    if (path.result === 'answers') return path.sort === 'door' ? [] : { path, should: 'answer' }
    if (path.sort === 'door') return { path, should: 'stay closed' }
    if (path.sort === 'pair') return { path, should: isConclusive(path.outcome) ? 'stay closed' : 'unknown' }
    // The record shows nothing of a server that was down.
    if (path.sort === 'exit' && !isReached(path.control)) return []
    const closure = path.sort === 'way' && path.from === outside ? closureOf(path) : null
    return closure ? { path, should: 'stay closed', ...closure } : { path, should: 'unknown' }
  })
}

/** What a path should do that the record lacks. null: nothing follows from it. */
export function unrecordedFinder(before: Facts, now: Facts): (path: Tried) => Listed | null {
  const namespaceOf = ({ from }: { from: string }) => from.split('/')[0]
  const answered = (before.reachability ?? []).filter(({ to, outcome }) => to.startsWith('dns:') && outcome === 'ok')
  const [hadDns, hasNewClient] = [new Set(answered.map(namespaceOf)), newClientFinder(before)]
  // A policy may always have denied DNS to one pod of a namespace.
  const asBefore = { ...now, kube: { ...now.kube, policies: before.kube.policies } }
  const wasServed = (path: Tried) =>
    !hasNewClient(path) && hadDns.has(namespaceOf(path)) && pairAllowed(asBefore, path, kubeRouter) !== false
  // An older record has only the number of Cilium's own policies.
  const hasOtherPolicies = (path: Tried) =>
    now.kube.cilium.rules
      ? flowsOf(now, path).some((flow) => isUnderRules(now.kube, flow))
      : now.probed?.otherPolicies !== 0

  return (path) => {
    const answerIf = (should: boolean | undefined): Listed => ({ path, should: should ? 'answer' : 'unknown' })
    switch (path.sort) {
      case 'policy':
        return hasOtherPolicies(path)
          ? { path: { ...path, result: 'untried' }, should: 'unknown', doubt: { reason: 'policy-unknown' } }
          : { path, should: path.allowed ? 'answer' : 'stay closed' }
      case 'dns':
        return answerIf(path.allowed || wasServed(path))
      case 'host-port':
        // Without a record of host ports, their pods show which ones should answer.
        return before.ways ? null : answerIf(now.probed?.direct[path.direct.id])
      case 'exit':
        return answerIf(path.flow !== undefined)
      case 'datagram': {
        // No other network than the pods' can lose some sizes within one node.
        const isWithinNode = path.kind.endsWith('-to-pod') && path.receivers.every(({ node }) => node === path.fromNode)
        return answerIf(isWithinNode && Boolean(path.arrivedBytes?.length))
      }
      case 'door':
        return null
      default:
        return answerIf(false)
    }
  }
}
