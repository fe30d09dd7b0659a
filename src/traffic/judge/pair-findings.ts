/** The findings about the pairs of pods, Services and DNS that a run records. Pure. */

import { faultAfterItself } from '../../cluster/policies/release-faults.ts'
import { policySkippedOnce } from '../../cluster/values/known-faults.ts'
import type { Finding } from '../../engine/model.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { type Path, pairText } from '../probes/pairs.ts'
import { isBroken, type Judged } from './judge.ts'
import { edited, forEachWhy, ifAny, intendedFindings } from './wording.ts'

const pairsHalfOpen = about('pairs-half-open', 'forbidden connections get no answer')
const pairsNewlyDenied = about('pairs-newly-denied', 'connections that policies forbid no longer work')

type Pair = Judged<'pair'>

export const pairsKept = about('pairs-kept', 'the tested connections that worked before still work')
export const stillClosed = about('pairs-still-closed', 'connections that policies forbid fail')
export const allPairsTried = about('pairs-tried', 'all recorded connections were tested again')

const listed = (pairs: readonly Path[]): string => firstFew(pairs.map(pairText))

/** They are in the record, and nothing is known of them now. */
export const isMissing = ({ should, verdict, result, edit }: Judged): boolean =>
  should !== 'unknown' && verdict === 'unknown' && (result === 'untried' || edit?.reason === 'gone')

export function pairFindings(pairs: readonly Pair[]): Finding[] {
  const recorded = pairs.filter(({ should }) => should !== 'unknown').length
  const worked = pairs.filter(({ should }) => should === 'answer')
  const [lost, kept] = [worked.filter(isBroken), worked.filter(({ verdict }) => verdict === 'as-expected')]
  return [
    ...ifAny(lost.length > 0 ? [] : [kept], () =>
      pairsKept.fine(`${kept.length} of ${recorded} tested connections worked before, and still work`),
    ),
    ...forEachWhy(edited(pairs, 'read-differently'), (why, some) =>
      about('policies-same', 'policies allow the same connections under Cilium').warns(
        `${some.length} connections no longer work, as the plan announced, because ${why}: ${listed(some)}`,
        'if an application needs these connections, allow them. To see what changed under Cilium: migrate policies',
      ),
    ),
    ...intendedFindings(pairsKept, pairs),
    ...ifAny(edited(pairs, 'forbidden'), (some) =>
      pairsNewlyDenied.warns(
        `${some.length} connections worked before, because policies were not enforced for them. NetworkPolicies forbid them: ${listed(some)}`,
        'make sure that no application needs these connections',
      ),
    ),
    ...openedPairs(pairs.filter(({ should, result }) => should === 'stay closed' && result === 'answers')),
    ...halfOpenPairs(pairs.filter(({ outcome, result }) => outcome === 'half-open' && result === 'silent')),
    ...ifAny(pairs.filter(isMissing), (some) =>
      allPairsTried.warns(
        `${some.length} connections were not tested, because one of their pods no longer exists or is not ready: ${listed(some)}`,
      ),
    ),
  ]
}

function openedPairs(opened: readonly Pair[]): Finding[] {
  return [
    ...ifAny(
      opened.filter(({ edit }) => edit?.reason === 'policy-unknown'),
      (some) =>
        stillClosed.warns(
          `${some.length} connections work now and failed before, and it is not known whether NetworkPolicies allow them: ${listed(some)}`,
          'check whether a policy should forbid them',
        ),
    ),
    ...ifAny(
      opened.filter(({ edit }) => edit?.reason === 'allowed'),
      (some) =>
        about('pairs-allowed', 'connections that policies allow work').fine(
          `${some.length} connections failed before although NetworkPolicies allow them, and work now: ${listed(some)}`,
        ),
    ),
  ]
}

export const halfOpenPairs = (pairs: readonly Path[]): Finding[] =>
  ifAny(pairs, (some) =>
    pairsHalfOpen.harms(
      [policySkippedOnce],
      `${some.length} forbidden connections got a TCP handshake, and nothing more: ${listed(some)}. ${faultAfterItself.what}`,
      faultAfterItself.fix,
    ),
  )
