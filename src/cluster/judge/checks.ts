/** The verdicts of some families of probes, as findings. Pure. */
import type { Finding } from '../../engine/model.ts'
import { isInCidr } from '../facts/cidr.ts'
import type { Facts } from '../facts/facts.ts'
import { podsOf } from '../probes/pair-policies.ts'
import type { Path } from '../probes/pairs.ts'
import { datagramFindings } from './datagram-findings.ts'
import { doorFindings } from './door-findings.ts'
import { exitFindings } from './exit-findings.ts'
import { type Judged, judge, ofSort } from './judge.ts'
import { pairFindings, pairsKept } from './pair-findings.ts'
import type { PathFamily } from './paths.ts'
import { beyondLimits, type Explain, fromOutside, unrecordedWays, wayFindings } from './way-findings.ts'

const ofTraffic =
  /^(pairs-|ways?-|flows-hold$|foretold-paths$|reached-from-outside$|doors-closed$|datagrams$|dns$|host-ports$|large-packets$)/

/** Whether a finding has a verdict on paths. */
export const isOfTraffic = ({ id = '' }: Finding): boolean => ofTraffic.test(id)

export interface Wording {
  /** The level of pairs that connect although policies forbid them. `warns` if nothing has to enforce policies. */
  ifOpened?: 'blocks' | 'warns'
  explain?: Explain
}

function ofPairs(before: Facts, now: Facts, judged: readonly Judged[], { ifOpened = 'blocks' }: Wording): Finding[] {
  if (before.reachability && now.reachability) return pairFindings(ofSort(judged, 'pair'), ifOpened)
  return [pairsKept.unknown(`it was not recorded which pods can connect ${before.reachability ? 'now' : 'before'}`)]
}

/** Where only the operator's machine has tried, the other findings can't show that there was nothing to try. */
function ofEntrancesAlone(before: Facts, now: Facts): Finding[] {
  if (!before.entrances || !now.entrances)
    return [fromOutside.unknown('these addresses were not tested', 'plan and run again')]
  const isNone = before.entrances.length === 0 && !now.unprobed
  return isNone ? [fromOutside.fine('no Service or pod has a TCP port for clients outside the cluster')] : []
}

/** @param families those that `now` has just read */
export function trafficKept(
  record: Facts | undefined,
  now: Facts,
  families: readonly PathFamily[],
  wording: Wording = {},
): Finding[] {
  const before = record ?? {
    format: now.format,
    cluster: now.cluster,
    readAt: now.readAt,
    nodes: now.nodes,
    kube: now.kube,
    reachability: null,
  }
  const judged = judge(before, now, families)
  const [ways, has] = [ofSort(judged, 'way'), (family: PathFamily) => families.includes(family)]
  return [
    ...(has('exits') && now.exits ? exitFindings(ofSort(judged, 'exit')) : []),
    ...wayFindings(ways, wording.explain ?? (() => null)),
    ...(has('ways') && !before.ways ? [unrecordedWays(before)] : []),
    ...(has('entrances') && !has('ways') ? ofEntrancesAlone(before, now) : []),
    ...(has('entrances') ? beyondLimits(now) : []),
    ...(has('reachability') ? ofPairs(before, now, judged, wording) : []),
    ...datagramFindings(ofSort(judged, 'datagram')),
    ...doorFindings([...ofSort(judged, 'door'), ...ways]),
  ]
}

/**
 * The pairs while pods move from flannel to Cilium, if their ends are both on one of the two networks. Between the networks,
 * policies refuse connections until all pods have moved.
 */
export function pairsKeptWithin(before: Facts | undefined, now: Facts, podCidr: string): Finding[] {
  const isWithin = (pair: Path) => new Set(podsOf(now, pair).map(({ ip }) => isInCidr(ip, podCidr))).size < 2
  const within = (facts: Facts): Facts => ({ ...facts, reachability: facts.reachability?.filter(isWithin) ?? null })
  return trafficKept(before && within(before), within(now), ['reachability'])
}
