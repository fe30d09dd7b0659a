/** The one list of paths, and what each should do. It begins as the record, and each change of the cluster edits it. Pure. */
import { podsBehind } from '../../access/kube/services.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { isUnderRules } from '../../cluster/policies/cilium-rules.ts'
import { ciliumOf, kubeRouter } from '../../cluster/policies/enforcers.ts'
import { evaluatorOf } from '../../cluster/policies/verdict.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { isConclusive } from '../probes/attempts.ts'
import { enforcerOf } from '../probes/candidates.ts'
import { isReached } from '../probes/egress.ts'
import { outside } from '../probes/exposed-ports.ts'
import type { TrafficPath } from '../probes/facts.ts'
import { flowsOf, pairAllowed } from '../probes/pair-policies.ts'
import { nodeAt, podOf, socketText } from '../probes/pairs.ts'
import { hopsOf, nodeEnd, podsOn } from '../probes/path-ends.ts'
import { selecting, sourcesOf } from '../probes/representatives.ts'
import { movesOf, toNewAddresses } from './addresses.ts'
import { closureFinder } from './closed-ports.ts'
import { whyForbidden } from './edits.ts'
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
export function northSouthToTry(before: Facts, now: Facts): TrafficPath[] {
  const sources = sourcesOf(now)
  const [running, byNode] = [new Set(sources.map(namespacedName)), Map.groupBy(sources, ({ node }) => node)]
  return recordedPaths(before, now, ['ways']).flatMap((path) => {
    if (path.sort !== 'north-south') return []
    const gone = running.has(path.from) ? undefined : podOf(before, path.from)
    const standIn = gone && standInFor(now.kube, gone, byNode.get(path.fromNode) ?? [])
    return standIn ? { ...path, from: namespacedName(standIn) } : path
  })
}

/** The keys of the paths that have answered in the baseline, or at an earlier check of this run. */
const workedOf = (before: Facts, now: Facts): Set<string> =>
  new Set([...(before.baseline?.answered ?? []), ...(now.worked ?? [])])

/**
 * A path that was never seen to work. Where a node translates it, policies may see another source than its client. So if one
 * selects a pod on the way, or no pod is behind the port, its silence is no riddle, and its opening proves no fault.
 */
function unanswered(path: Tried, facts: Facts): Listed {
  if (path.sort !== 'north-south') return { path, should: 'unknown' }
  const isDirect = path.kind === 'pod-to-node' || path.kind === 'node-to-pod'
  if (isDirect) return { path, should: whyForbidden(path, facts) === null ? 'unknown' : 'stay closed' }
  const { service, backends = [] } = hopsOf(path, facts).at(-1) ?? {}
  const isGuarded = podsOn(path, facts).some((pod) => selecting(facts.kube.policies, pod).length > 0)
  const isIdle = service !== undefined && backends.length === 0 && podsBehind(facts.kube.pods, service).length === 0
  const isPort = ['node-port', 'host-port', 'load-balancer'].includes(path.kind)
  return { path, should: isPort && (isGuarded || isIdle) ? 'either' : 'unknown' }
}

/**
 * Whether a path answers only by luck. A node masquerades the clients of its ports, and every policy admits a pod's own node. So if
 * policies refuse that node elsewhere, an attempt gets through only if the Service chooses the pod on that node.
 */
function isLottery(path: Tried, facts: Facts): boolean {
  if (path.sort !== 'north-south' || !['node-port', 'host-port', 'load-balancer'].includes(path.kind)) return false
  const isUnmasked = facts.kube.cilium.config?.['kube-proxy-replacement'] === 'true' && path.from.includes('/')
  const node = facts.kube.policies.length > 0 && !isUnmasked ? nodeAt(facts, path.address) : undefined
  const { service, backends = [] } = (node && hopsOf(path, facts).at(-1)) || {}
  if (node === undefined || service === undefined || service.localOnly) return false
  const [{ verdict }, from] = [evaluatorOf(facts.kube, enforcerOf(facts)), nodeEnd(node, facts)]
  const refused = backends.filter(
    ({ end, port }) => verdict({ from, to: end, port, protocol: 'TCP' }).allowed === false,
  )
  return refused.length > 0 && refused.length < backends.length
}

/** @param before in which replaced pods have the names of their successors */
export function listOfRecord(before: Facts, now: Facts, families: readonly PathFamily[]): Listed[] {
  const closureOf = closureFinder(before, now)
  const compared = families.filter((family) => family !== 'probed' && family !== 'newPods')
  const [worked, inBaseline] = [workedOf(before, now), new Set(before.baseline?.answered)]
  return recordedPaths(before, now, compared).flatMap((path): Listed | [] => {
    if (path.result === 'untried') return []
    const mustAnswer = (): Listed => ({ path, should: isLottery(path, before) ? 'either' : 'answer' })
    if (path.result === 'answers' || inBaseline.has(path.key)) return path.sort === 'firewalled' ? [] : mustAnswer()
    if (path.sort === 'firewalled') return { path, should: 'stay closed' }
    if (path.sort === 'pair') return { path, should: isConclusive(path.outcome) ? 'stay closed' : 'unknown' }
    // The record shows nothing of a server that was down.
    if (path.sort === 'egress' && !isReached(path.control)) return []
    const closure = path.sort === 'north-south' && path.from === outside ? closureOf(path) : null
    // A port that was meant to be closed has not begun to work when it opens.
    if (closure) return { path, should: 'stay closed', ...closure }
    return worked.has(path.key) ? mustAnswer() : unanswered(path, before)
  })
}

/** The paths whose silence can be no finding, so that it needs no repetition: by their keys, or from outside by their sockets. */
export function expectedSilences(before: Facts | undefined, now: Facts, family: 'ways' | 'entrances'): Set<string> {
  const listed = before === undefined ? [] : listOfRecord(before, now, [family])
  return new Set(
    listed.flatMap(({ path, should }) => {
      if (path.sort !== 'north-south' || (should !== 'either' && should !== 'stay closed')) return []
      return path.from === outside && path.address !== null ? socketText(path.address, path.port) : path.key
    }),
  )
}

/** The pods that have reached nothing in the record, although policies allow it: such as one whose VPN is down. */
function cutOffIn(before: Facts): Set<string> {
  // The record of a take-over may show what the move has broken.
  if (Object.values(before.nodes).some(({ handover }) => handover?.network === 'cilium')) return new Set()
  const byClient = Map.groupBy(pathsOf(before, ['reachability']), ({ from }) => from)
  const isCutOff = (from: string, tried: readonly Tried[]) =>
    podOf(before, from) !== undefined &&
    tried.every(({ result }) => result === 'silent') &&
    tried.some((path) => pairAllowed(before, path, enforcerOf(before)) === true)
  return new Set([...byClient].flatMap(([from, tried]) => (isCutOff(from, tried) ? from : [])))
}

/** What a path should do that the record lacks. null: nothing follows from it. */
export function unrecordedFinder(before: Facts, now: Facts, tried: readonly Tried[]): (path: Tried) => Listed | null {
  const namespaceOf = ({ from }: { from: string }) => from.split('/')[0]
  const answered = (before.reachability ?? []).filter(({ to, outcome }) => to.startsWith('dns:') && outcome === 'ok')
  const [hadDns, hasNewClient] = [new Set(answered.map(namespaceOf)), newClientFinder(before)]
  // A policy may always have denied DNS to one pod of a namespace.
  const asBefore = { ...now, kube: { ...now.kube, policies: before.kube.policies } }
  const wasServed = (path: Tried) =>
    !hasNewClient(path) && hadDns.has(namespaceOf(path)) && pairAllowed(asBefore, path, kubeRouter) !== false
  // Agents get a new mode one after another, and a pair needs it at both ends. What the mode opens or closes, the plan has named.
  const modeOf = ({ kube }: Facts) => kube.cilium.config?.['policy-cidr-match-mode'] ?? ''
  const former = before.kube.cilium.config !== null && modeOf(before) !== modeOf(now) ? ciliumOf(before) : null
  const turnsWithMode = (path: Tried<'policy' | 'dns'>) =>
    former !== null && pairAllowed(asBefore, path, former) === !path.allowed
  // An older record has only the number of Cilium's own policies.
  const hasOtherPolicies = (path: Tried) =>
    now.kube.cilium.rules
      ? flowsOf(now, path).some((flow) => isUnderRules(now.kube, flow))
      : now.probed?.otherPolicies !== 0

  const worked = workedOf(before, now)
  const reached = new Set(
    tried.flatMap(({ sort, to, result }) => (sort !== 'new-pod' && result === 'answers' ? to : [])),
  )
  const isLost = (to: string) => !reached.has(to) && tried.some((one) => one.sort !== 'new-pod' && one.to === to)

  // Other pods may stand for their nodes by now. In a move, only a take-over has such a record, and the move made its faults.
  const faultOf = (path: Tried) =>
    [
      path.sort,
      'allowed' in path && path.allowed,
      'fromNode' in path && path.fromNode,
      'toNode' in path && path.toNode,
      path.result,
    ].join()
  const isOfMove = Object.values(before.nodes).some(({ handover }) => handover)
  const earlier = new Set(isOfMove || before === now ? [] : pathsOf(before, ['probed']).map(faultOf))

  function listed(path: Tried): Listed | null {
    const answerIf = (should: boolean | undefined): Listed => ({ path, should: should ? 'answer' : 'unknown' })
    if ((path.sort === 'policy' || path.sort === 'dns') && turnsWithMode(path)) return { path, should: 'either' }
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
      case 'egress':
        return answerIf(path.flow !== undefined || worked.has(path.key))
      case 'large':
      case 'tunnel':
        return answerIf(true)
      case 'new-pod':
        // The other pods are its control. Their own paths tell if its server is lost for all.
        return path.flow === undefined && isLost(path.to) ? null : answerIf(true)
      case 'north-south':
        if (!worked.has(path.key) || isLottery(path, now)) return unanswered(path, now)
        // The record lacks its application, so no edit knows that the owner has stopped that.
        return {
          path,
          should: 'answer',
          doubt:
            unanswered(path, now).should === 'either' && podsOn({ ...path, from: '' }, now).length === 0
              ? { reason: 'gone' }
              : null,
        }
      case 'datagram': {
        // No other network than the pods' can lose some sizes within one node.
        const isWithinNode = path.kind.endsWith('-to-pod') && path.receivers.every(({ node }) => node === path.fromNode)
        return answerIf(worked.has(path.key) || (isWithinNode && Boolean(path.arrivedBytes?.length)))
      }
      case 'firewalled':
        return null
      default:
        return answerIf(false)
    }
  }

  const cutOff = cutOffIn(before)
  const wasSo = (path: Tried) => earlier.has(faultOf(path)) || (path.result === 'silent' && cutOff.has(path.from))

  return (path) => {
    const found = listed(path)
    const isOld = found && found.should !== 'unknown' && !found.doubt && wasSo(path)
    return isOld ? { ...found, doubt: { reason: 'as-before' } } : found
  }
}
