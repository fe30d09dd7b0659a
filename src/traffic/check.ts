/** The one check of the traffic: docs/reference/probes.md#the-check. Every caller reads and judges by these two functions. Pure. */

import { isInTrial, isMigrated } from '../cluster/cilium/standing.ts'
import type { Finding } from '../engine/model.ts'
import { awaiting } from '../engine/patience.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts, FamilyName } from '../model/facts/facts.ts'
import { about, withAccepted } from '../model/steps/finding.ts'
import { podsAwaited } from './judge/awaited-pods.ts'
import { brokenFindings } from './judge/broken-findings.ts'
import { changedFindings, openedByPolicies, openedFindings } from './judge/changed-findings.ts'
import { dropLines } from './judge/drop-lines.ts'
import { egressFindings } from './judge/egress-findings.ts'
import { firewallFindings } from './judge/firewall-findings.ts'
import { flowFindings } from './judge/flow-findings.ts'
import { inProgressOn } from './judge/in-progress.ts'
import { isBroken, type Judged, judge, ofSort } from './judge/judge.ts'
import { causesIn } from './judge/known-causes.ts'
import { beyondLimits, northSouthFindings, unrecordedNorthSouth } from './judge/north-south-findings.ts'
import { pairFindings, pairsKept } from './judge/pair-findings.ts'
import { newPodsOn, probeFamilies } from './judge/paths.ts'
import { askerAwaited, dnsFindings, policyFindings, withDnsOfPairs } from './judge/policy-findings.ts'
import { fineFindings, unbrokenFindings } from './judge/unbroken-findings.ts'
import { outside } from './probes/exposed-ports.ts'

const ofTraffic =
  /^(pairs-|ways?-|(flows-hold|foretold-paths|reached-from-outside|doors-closed|datagrams|dns|host-ports|large-packets|new-pods|tunnel-open|nodes-connected|node-carries)$)/

/** Whether a finding has a verdict on paths. */
export const isOfTraffic = ({ id = '' }: Finding): boolean => ofTraffic.test(id)

/**
 * What the check reads. The reader of a run adds the recorded flows: src/run/checking.ts
 * @param changed the nodes that have just changed. A new pod is started on each
 */
export const checkReads = (changed: readonly string[] = []): FamilyName[] => [
  'kube',
  'k3s',
  'sandboxes',
  'network',
  'netfilter',
  'firewall',
  'handover',
  ...probeFamilies,
  ...newPodsOn(changed),
]

const withoutProbes = ({ format, cluster, readAt, nodes, kube }: Facts): Facts => ({
  format,
  cluster,
  readAt,
  nodes,
  kube,
  reachability: null,
})

/**
 * @param record undefined: a take-over has none
 * @param read with `checkReads`
 * @param waits whether the caller asks again. Then pods that are coming back and a drop that has yet to settle block too, and each blocker says what is in progress
 */
export function checkTraffic(
  { cilium }: Pick<Inventory, 'cilium'>,
  record: Facts | undefined,
  read: Facts,
  { waits }: { waits: boolean },
): Finding[] {
  if (!read.kube.reachable)
    return [
      about('api-answers', 'the Kubernetes API answers').unknown(
        `${read.kube.error}`,
        "read K3s' log: journalctl -u k3s",
      ),
    ]
  const before = record ?? withoutProbes(read)
  const now = read.probed || before.reachability ? read : withDnsOfPairs(read)
  const [judged, explain] = [judge(before, now), causesIn(cilium.version, now)]
  const [ways, dns, opened] = [ofSort(judged, 'north-south'), ofSort(judged, 'dns'), openedByPolicies(judged, now)]
  const inProgress = (paths: readonly Judged[]) => (waits ? inProgressOn(paths, before, now) : undefined)
  const isOnCilium = isInTrial(now) || isMigrated(now)
  const found = [
    ...awaiting(
      waits && !isOnCilium ? 'kube-router is writing its rules' : inProgress(opened),
      openedFindings(opened, before, now),
    ),
    ...brokenFindings(judged, now, explain, inProgress),
    ...firewallFindings([
      ...ofSort(judged, 'firewalled'),
      ...ways.filter((one) => one.from === outside && !opened.includes(one)),
    ]),
    ...changedFindings(judged),
    ...(now.exits ? egressFindings(ofSort(judged, 'egress')) : []),
    ...northSouthFindings(ways),
    ...(record && !record.ways ? [unrecordedNorthSouth(record)] : []),
    ...beyondLimits(now),
    ...(before.reachability && now.reachability
      ? pairFindings(ofSort(judged, 'pair'))
      : [pairsKept.unsure(`it was not recorded which pods can connect ${before.reachability ? 'now' : 'before'}`)]),
    ...policyFindings(ofSort(judged, 'policy')),
    ...(now.probed
      ? dns.length === 0 && waits
        ? awaiting('a pod is starting', askerAwaited(now))
        : dnsFindings(dns)
      : []),
    ...unbrokenFindings(judged, now, explain),
    ...(now.judgedFlows ? flowFindings(judged, now.judgedFlows, waits) : []),
    // With a broken path, they may be its victims.
    ...(waits && !judged.some(isBroken)
      ? awaiting('these pods are coming back', podsAwaited(judged, before, now))
      : []),
  ]
  return [...found, ...fineFindings(judged, found)].map((one) => withAccepted(one, now.accepted ?? []))
}

/** What is broken, by names that are the same at the next check. */
export const brokenKeys = (record: Facts | undefined, now: Facts): string[] =>
  judge(record ?? withoutProbes(now), now)
    .filter(isBroken)
    .map(({ key }) => key)

/** What Cilium's agents have dropped on the broken paths, in words. */
export const dropsOnBrokenPaths = (before: Facts, now: Facts, drops: Parameters<typeof dropLines>[1]): string[] =>
  dropLines(judge(before, now), drops, now)
