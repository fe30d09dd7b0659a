/** What has changed, since the record, about what a path should do. The first edit that fits a path counts. Pure. */
import type { KubePod } from '../../access/kube/facts.ts'
import { podsBehind } from '../../access/kube/services.ts'
import { openingName } from '../../cluster/firewall/served-ports.ts'
import { hasEnded } from '../../cluster/pods/readiness.ts'
import { kubeRouterEnforces } from '../../cluster/policies/checks.ts'
import { policiesAtEnds } from '../../cluster/policies/cilium-rules.ts'
import { ciliumOf, kubeRouter } from '../../cluster/policies/enforcers.ts'
import { policySkippedOnce } from '../../cluster/policies/release-faults.ts'
import { evaluatorOf, policyVerdict } from '../../cluster/policies/verdict.ts'
import { isAccepted } from '../../model/facts/accepted.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { inFamilyOf } from '../../model/facts/ipv6.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { enforcerOf as enforcerInCharge } from '../probes/candidates.ts'
import { isReached } from '../probes/egress.ts'
import { outside } from '../probes/exposed-ports.ts'
import { isWitness, pairAllowed, podsOf, policiesThatDiffer } from '../probes/pair-policies.ts'
import { type AnyPath, hopsOf, legsOf, sourceOf } from '../probes/path-ends.ts'
import { clientMovedAway, movedAway, movesOf } from './addresses.ts'
import { announced } from './announced.ts'
import { acceptedLoss, intentionsOf } from './intended.ts'
import type { Tried } from './paths.ts'
import type { Edit, Should } from './verdict.ts'

const enforcerOf = (now: Facts) => (now.kube.cilium.config === null ? kubeRouter : ciliumOf(now))

/** `NetworkPolicies forbid it: shop/closed`. null: they allow each leg of the path. */
export function whyForbidden(path: AnyPath, now: Facts): string | null {
  const judge = evaluatorOf(now.kube, enforcerOf(now))
  const denied = legsOf(path, now).find(
    (flows) => flows.length > 0 && flows.every((flow) => judge.verdict(flow).allowed === false),
  )
  if (denied === undefined) return null
  return `NetworkPolicies forbid it: ${firstFew([...new Set(policiesAtEnds(judge, denied))].sort())}`
}

function ofPair(pair: Tried<'pair'>, before: Facts, now: Facts): Edit | null {
  const cilium = ciliumOf(now)
  // By policies that did not hold for it before, or that did not keep it from connecting.
  if (pairAllowed(now, pair, cilium) === false)
    if (pairAllowed(before, pair, cilium) !== false || pairAllowed(now, pair, kubeRouter) === false)
      return { reason: 'forbidden' }
  // The owner may have edited them since.
  const differing = pairAllowed(now, pair, cilium) ? [] : policiesThatDiffer(before, pair, cilium)
  if (differing.length > 0)
    return { reason: 'read-differently', why: `Cilium reads ${firstFew(differing)} differently` }
  const serversIn = (facts: Facts) => (pair.to.startsWith('service:') ? podsOf(facts, pair) : hopsOf(pair, facts))
  // The network may be why a new pod does not get ready. One of the record is waited for: awaited-pods.ts
  const isNew = (pod: KubePod) =>
    !pod.terminating && !hasEnded(pod) && !before.kube.pods.some(({ uid }) => uid === pod.uid)
  const { service } = hopsOf(pair, now)[0] ?? {}
  if (service && podsBehind(now.kube.pods, service).some(isNew)) return null
  return serversIn(before).length > 0 && serversIn(now).length === 0 ? { reason: 'gone' } : null
}

function ofNorthSouth(path: Tried<'north-south'>, now: Facts): Edit | null {
  // Policies may forbid what only we try. Clients and the API server need the rest.
  const isOnlyOurs = !['aggregated-api', 'webhook', 'ingress'].includes(path.kind) && path.from !== outside
  const why = isOnlyOurs ? whyForbidden(path, now) : null
  return why === null ? null : { reason: 'forbidden', why }
}

function ofDatagram(path: Tried<'datagram'>, both: Facts): Edit | null {
  const now = inFamilyOf(both, path)
  const isForbidden = path.receivers.some(({ pod, port }) => {
    const [from, to] = [sourceOf(now, path.from), sourceOf(now, pod)]
    return from && to && policyVerdict(now.kube, { from, to, port, protocol: 'UDP' }, enforcerOf(now)).allowed === false
  })
  return isForbidden ? { reason: 'forbidden' } : null
}

function ofEgress(path: Tried<'egress'>, before: Facts, now: Facts): Edit | null {
  if (!isReached(path.control)) return { reason: 'server-down' }
  // A flow may be older than the record, and than a policy in it.
  const inCharge = enforcerInCharge(before)
  const wasEnforced = inCharge !== kubeRouter || Object.values(before.nodes).some(kubeRouterEnforces)
  const { verdict } = evaluatorOf(before.kube, inCharge)
  const wasForbidden = legsOf(path, now).some((flows) => flows.some((flow) => verdict(flow).allowed === false))
  return wasEnforced && wasForbidden && whyForbidden(path, now) !== null ? { reason: 'forbidden' } : null
}

export function editorOf(before: Facts, now: Facts) {
  const [intentions, moves] = [intentionsOf(before, now), movesOf(before, now)]
  const byOwner = (why: string | null): Edit | null => (why === null ? null : { reason: 'owner', why })
  const ifNoWitness = (path: Tried): Edit | null =>
    path.sort === 'pair' && !(isWitness(before, path) && isWitness(now, path)) ? { reason: 'no-witness' } : null

  /** Its name in `flows.accept`. */
  const nameOf = (path: Tried, should: Should): string =>
    should === 'stay closed' && (path.sort === 'firewalled' || path.sort === 'north-south') && path.from === outside
      ? openingName(now, { address: path.address ?? '', port: path.port, protocol: 'tcp' })
      : intentions.nameOf(path)

  function ofOpened(path: Tried): Edit | null {
    const isFirewalled = path.sort === 'firewalled' || path.from === outside
    if (isFirewalled && isAccepted(nameOf(path, 'stay closed'), now.accepted ?? [])) return { reason: 'owner' }
    // Only a port that policies alone have closed opens with them.
    const isOfPolicies = !isFirewalled || (path.sort === 'north-south' && whyForbidden(path, now) !== null)
    const foretold = isOfPolicies ? announced(path, before, now) : null
    if (foretold || isFirewalled || path.sort === 'policy') return foretold
    if (intentions.mayBeOpened(path)) return { reason: 'policy-unknown' }
    const allowed = path.sort === 'pair' ? pairAllowed(now, path, enforcerOf(now)) : whyForbidden(path, now) === null
    return allowed === false ? null : { reason: allowed ? 'allowed' : 'policy-unknown' }
  }

  function ofSilent(path: Tried): Edit | null {
    // No policy lets some sizes through and stops others, so only an accepted name excuses that.
    if (path.sort === 'datagram' && path.arrivedBytes?.length) {
      if (intentions.isLossAccepted(path)) return byOwner(acceptedLoss)
      const hasSlipped = isAccepted(policySkippedOnce, now.accepted ?? []) && ofDatagram(path, now) !== null
      return byOwner(hasSlipped ? 'Policies forbid them, and you accepted that single packets pass' : null)
    }
    const intended = byOwner(intentions.whyClosed(path))
    const planned = intended ?? announced(path, before, now)
    if (planned) return planned
    switch (path.sort) {
      case 'pair':
        return ofPair(path, before, now)
      case 'north-south':
        // An application that is new may have routes of its own.
        return ofNorthSouth(path, now) ?? (intentions.hasNewClient(path) ? { reason: 'other-client' } : null)
      case 'datagram':
        return ofDatagram(path, now)
      case 'egress':
        return ofEgress(path, before, now)
      default:
        return null
    }
  }

  return {
    nameOf,
    /** For a path that is not as its record. null: nothing has changed about it. */
    editOf(path: Tried, should: Should): Edit | null {
      if (path.result === 'answers') return ifNoWitness(path) ?? ofOpened(path)
      const moved =
        movedAway(path, moves, before) ?? (path.sort === 'pair' ? clientMovedAway(path, moves, before) : null)
      if (moved || path.result === 'untried' || should === 'stay closed') return moved
      // No policy and no plan closes the way between two nodes.
      if (path.sort === 'large' || path.sort === 'tunnel')
        return byOwner(intentions.isLossAccepted(path) ? acceptedLoss : null)
      // A pod that never had DNS has lost nothing, but its owner should hear of it.
      if (path.sort === 'dns' && should === 'unknown') return null
      return ifNoWitness(path) ?? ofSilent(path)
    },
  }
}
