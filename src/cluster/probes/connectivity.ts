import type { Finding } from '../../engine/model.ts'
import { isInCidr } from '../facts/cidr.ts'
import type { Facts } from '../facts/facts.ts'
import { ciliumOf, kubeRouter } from '../policies/enforcers.ts'
import { faultAfterItself } from '../policies/release-faults.ts'
import { about, firstFew } from '../steps/finding.ts'
import { compared } from './compared.ts'
import type { ReachabilityFacts } from './facts.ts'
import {
  type Intentions,
  intendedFindings,
  intentionsOf,
  isUnintended,
  orAccept,
  type Weighed,
  weighed,
} from './intended.ts'
import { isWitness, pairAllowed, podsOf, policiesThatDiffer } from './pair-policies.ts'
import { type Path, pairText } from './pairs.ts'
import { followed } from './successors.ts'

type Recorded = ReachabilityFacts[number]

const check = about('pairs-kept', 'the tested connections that worked before still work')

/**
 * Compares which pairs connected before and which do now. A lost pair blocks. An opened pair is good if policies allow it,
 * because kube-router also refuses such pairs at times. If policies forbid it, they are not enforced.
 * @param ifOpened level of pairs that connect now although policies forbid them. `warns` if nothing has to enforce policies.
 */
export function connectivityKept(before: Facts | null, now: Facts, ifOpened: 'blocks' | 'warns' = 'blocks'): Finding[] {
  if (!before?.reachability || !now.reachability) {
    const when = before?.reachability ? 'now' : 'before'
    return [check.unknown(`it was not recorded which pods can connect ${when}`)]
  }
  const { lost, kept, others } = pairsCompared(before, now, ifOpened)
  const recorded = before.reachability.length
  return [
    lost.length === 0
      ? check.fine(`${kept} of ${recorded} tested connections worked before, and still work`)
      : check.blocks(
          `${lost.length} of ${recorded} tested connections no longer work: ${firstFew(
            lost.map((one) => `${pairText(one)} (${one.outcome})`),
          )}`,
          `look for policies whose ipBlock is meant for pods, nodes or the API (docs/policies.md#ipblock). ${orAccept(lost)}`,
        ),
    ...others,
  ]
}

/** `lost`: as they were tried now. `kept`: how many still connect. `others`: the findings about all other changes. */
export function pairsCompared(
  recorded: Facts,
  now: Facts,
  ifOpened: 'blocks' | 'warns',
): { lost: Weighed<Recorded>[]; untried: Recorded[]; kept: number; others: Finding[] } {
  const before = followed(recorded, now)
  const all = compared(before.reachability ?? [], now.reachability ?? [], pairText)
  const witnesses = (pairs: readonly Recorded[]) => pairs.filter((one) => isWitness(before, one) && isWitness(now, one))
  const intentions = intentionsOf(before, now)
  const failing = weighed(witnesses(all.lost), intentions)
  const why = Map.groupBy(failing.filter(isUnintended), (pair) => whyGone(before, now, pair))
  const untried = [...all.untried, ...(why.get('no-pod') ?? [])]
  return {
    lost: why.get('lost') ?? [],
    untried,
    kept: witnesses(all.kept).length,
    others: [
      ...foretoldPairs(before, now, why.get('foretold') ?? []),
      ...intendedFindings(check, failing),
      ...closedPairs((why.get('forbidden') ?? []).map(pairText)),
      ...openedPairs(intentions, now, witnesses(all.opened), ifOpened),
      ...halfOpenPairs(now.reachability?.filter(({ outcome }) => outcome === 'half-open') ?? []),
      ...missingPairs(untried.map(pairText)),
    ],
  }
}

/**
 * Why a pair no longer connects, if its owner did not mean that. foretold: kube-router allowed it by a policy that forbids it under
 * Cilium, as the plan said. forbidden: by policies that did not hold for it before. no-pod: its Service has no ready pod.
 */
type WhyGone = 'foretold' | 'forbidden' | 'no-pod' | 'lost'

function whyGone(before: Facts, now: Facts, pair: Recorded): WhyGone {
  const cilium = ciliumOf(now)
  const isForbidden = pairAllowed(now, pair, cilium) === false
  if (isForbidden && pairAllowed(before, pair, cilium) !== false) return 'forbidden'
  if (isForbidden && pairAllowed(now, pair, kubeRouter) === false) return 'forbidden'
  if (policiesThatDiffer(before, pair, cilium).length > 0) return 'foretold'
  return pair.to.startsWith('service:') && podsOf(before, pair).length > 0 && podsOf(now, pair).length === 0
    ? 'no-pod'
    : 'lost'
}

function foretoldPairs(before: Facts, now: Facts, pairs: readonly Recorded[]): Finding[] {
  if (pairs.length === 0) return []
  const policies = [...new Set(pairs.flatMap((pair) => policiesThatDiffer(before, pair, ciliumOf(now))))].sort()
  return [
    about('policies-same', 'policies allow the same connections under Cilium').warns(
      `${pairs.length} connections no longer work, as the plan announced, because of ${firstFew(policies)}: ${firstFew(pairs.map(pairText))}`,
      'if an application needs these connections, apply the corrected policies that this command writes: migrate policies -o FOLDER',
    ),
  ]
}

function closedPairs(pairs: readonly string[]): Finding[] {
  if (pairs.length === 0) return []
  return [
    about('pairs-newly-denied', 'connections that policies forbid no longer work').warns(
      `${pairs.length} connections worked before, because policies were not enforced for them. NetworkPolicies forbid them: ${firstFew(pairs)}`,
      'make sure that no application needs these connections',
    ),
  ]
}

function openedPairs(
  { mayBeOpened }: Intentions,
  now: Facts,
  opened: readonly Recorded[],
  ifOpened: 'blocks' | 'warns',
): Finding[] {
  const cilium = ciliumOf(now)
  const by = Map.groupBy(opened, (one) => (mayBeOpened(one) ? null : pairAllowed(now, one, cilium)))
  const names = (allowed: boolean | null) => (by.get(allowed) ?? []).map(pairText)
  const [forbidden, allowed, unknown] = [names(false), names(true), names(null)]
  const here = about('pairs-still-closed', 'connections that failed before still fail')
  const findings: Finding[] = []
  if (forbidden.length > 0)
    findings.push(
      here[ifOpened](
        `${forbidden.length} connections work now and failed before, although NetworkPolicies forbid them: ${firstFew(forbidden)}`,
        'policies may not be enforced yet (docs/policies.md#old-entries). Do not continue the move while this persists',
      ),
    )
  if (unknown.length > 0)
    findings.push(
      here.warns(
        `${unknown.length} connections work now and failed before, and it is not known whether NetworkPolicies allow them: ${firstFew(unknown)}`,
        'check whether a policy should forbid them',
      ),
    )
  if (allowed.length > 0)
    findings.push(
      about('pairs-allowed', 'connections that policies allow work').fine(
        `${allowed.length} connections failed before although NetworkPolicies allow them, and work now: ${firstFew(allowed)}`,
      ),
    )
  return findings
}

export function halfOpenPairs(pairs: readonly Path[]): Finding[] {
  if (pairs.length === 0) return []
  return [
    about('pairs-half-open', 'forbidden connections get no answer').warns(
      `${pairs.length} forbidden connections got a TCP handshake, and nothing more: ${firstFew(pairs.map(pairText))}. ${faultAfterItself.what}`,
      faultAfterItself.fix,
    ),
  ]
}

export const allPairsTried = about('pairs-tried', 'all recorded connections were tested again')

function missingPairs(missing: readonly string[]): Finding[] {
  if (missing.length === 0) return []
  const detail = `${missing.length} connections were not tested, because one of their pods no longer exists or is not ready: ${firstFew(missing)}`
  return [allPairsTried.warns(detail)]
}

/**
 * The same while pods move from flannel to Cilium, for pairs whose ends are both on one of the two networks. Between the
 * networks, policies refuse connections until all pods have moved.
 */
export function connectivityWithin(before: Facts | null, now: Facts, podCidr: string): Finding[] {
  const isWithin = (pair: Recorded) => new Set(podsOf(now, pair).map(({ ip }) => isInCidr(ip, podCidr))).size < 2
  const within = (facts: Facts): Facts => ({ ...facts, reachability: facts.reachability?.filter(isWithin) ?? null })
  return connectivityKept(before && within(before), within(now))
}
