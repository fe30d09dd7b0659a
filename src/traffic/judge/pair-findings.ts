/** The findings about the pairs of pods, Services and DNS that a run records. Pure. */

import { faultAfterItself, policySkippedOnce } from '../../cluster/policies/release-faults.ts'
import type { Finding } from '../../engine/model.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { type Path, pairText } from '../probes/pairs.ts'
import { isBroken, type Judged } from './judge.ts'
import { ifAny } from './wording.ts'

const pairsHalfOpen = about('pairs-half-open', 'forbidden connections get no answer')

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
  const opened = pairs.filter(({ should, edit }) => should === 'stay closed' && edit?.reason === 'policy-unknown')
  return [
    ...(lost.length > 0
      ? []
      : [pairsKept.fine(`${kept.length} of ${recorded} tested connections worked before, and still work`)]),
    ...ifAny(opened, (some) =>
      stillClosed.warns(
        `${some.length} connections work now and failed before, and it is not known whether NetworkPolicies allow them: ${listed(some)}`,
        'check whether a policy should forbid them',
      ),
    ),
    ...halfOpenPairs(pairs.filter(({ outcome, result }) => outcome === 'half-open' && result === 'silent')),
    ...ifAny(pairs.filter(isMissing), (some) =>
      allPairsTried.warns(
        `${some.length} connections were not tested, because one of their pods no longer exists or is not ready: ${listed(some)}`,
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
