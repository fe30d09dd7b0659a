/** Judges which UDP datagrams arrive, by themselves and against those of before. Pure. */

import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import { inFamilyOf } from '../facts/ipv6.ts'
import { ciliumOf, kubeRouter } from '../policies/enforcers.ts'
import { policyVerdict } from '../policies/verdict.ts'
import { about, firstFew, orFine } from '../steps/finding.ts'
import type { Datagrams } from './facts.ts'
import { externalIpsLeave, leavesForNetwork } from './foretold.ts'
import { intendedFindings, intentionsOf, isUnintended, orAccept, type Weighed, weighed } from './intended.ts'
import { sourceOf } from './pair-policies.ts'
import { socketText } from './pairs.ts'

/**
 * lost: they arrived before. Or nothing was recorded, and the path lies within one node, so no other network can be the cause.
 * doubtful: they were not seen to arrive before. forbidden: by policies, and they arrived before.
 * foretold: the plan named the loss.
 */
type Verdict = 'lost' | 'doubtful' | 'forbidden' | 'foretold'

export interface Loss extends Datagrams {
  lostBytes: number[]
  verdict: Verdict
}

function isForbidden(path: Datagrams, both: Facts): boolean {
  const [now, { from, receivers }] = [inFamilyOf(both, path), path]
  const enforcer = now.kube.cilium.config === null ? kubeRouter : ciliumOf(now)
  return receivers.some(({ pod, port }) => {
    const [source, to] = [sourceOf(now, from), sourceOf(now, pod)]
    const flow = source && to && ({ from: source, to, port, protocol: 'UDP' } as const)
    return flow !== null && policyVerdict(now.kube, flow, enforcer).allowed === false
  })
}

export function lossesOf(before: Facts, now: Facts): Weighed<Loss>[] {
  const recorded = new Map(before.datagrams?.map((one) => [one.id, one.arrivedBytes]))
  const losses = (now.datagrams ?? []).flatMap((path): Loss[] => {
    const { id, kind, fromNode, receivers, sentBytes, arrivedBytes } = path
    const lostBytes = sentBytes.filter((bytes) => arrivedBytes?.includes(bytes) === false)
    if (lostBytes.length === 0) return []
    const arrivedBefore = recorded.get(id) ?? null
    const isWorse = lostBytes.some((bytes) => arrivedBefore?.includes(bytes))
    const isOpen = lostBytes.length < sentBytes.length
    if (!isOpen && isForbidden(path, now)) return isWorse ? [{ ...path, lostBytes, verdict: 'forbidden' }] : []
    if (!isOpen && leavesForNetwork(path, now)) return [{ ...path, lostBytes, verdict: 'foretold' }]
    const isWithinNode = kind.endsWith('-to-pod') && receivers.every(({ node }) => node === fromNode)
    const isLost = isWorse || (arrivedBefore === null && isOpen && isWithinNode)
    return [{ ...path, lostBytes, verdict: isLost ? 'lost' : 'doubtful' }]
  })
  const intentions = intentionsOf(before, now)
  // No policy lets some sizes through and stops others, so only its name excuses that.
  return weighed(losses, intentions).map((one) =>
    one.arrivedBytes?.length && !intentions.isLossAccepted(one) ? { ...one, intended: null } : one,
  )
}

export const lostSizes = ({ lostBytes, sentBytes }: Loss): string =>
  lostBytes.length === sentBytes.length
    ? 'datagrams of all sizes were lost'
    : `datagrams of ${lostBytes.join(', ')} bytes were lost`

const listed = (losses: readonly Loss[]): string =>
  firstFew(
    losses.map(
      (one) =>
        `${one.from.replace(/^node:/, '')} -> ${one.what} at ${socketText(one.address, one.port)} (${lostSizes(one)})`,
    ),
  )

function whereToLook(losses: readonly Loss[]): string {
  return losses.some(({ arrivedBytes }) => arrivedBytes?.length)
    ? "small datagrams arrive, so compare the MTUs of the pod's interfaces, cilium_host and the node's own: ip link. If an earlier release of migrate moved the pods: migrate plan --runbook after-update. Between nodes, a firewall may drop fragments"
    : "see what is dropped: run cilium-dbg monitor --type drop in the Cilium pod of the destination's node"
}

/** Empty if they were not asked for now. */
export function datagramsKept(before: Facts, now: Facts): Finding[] {
  if (!now.datagrams?.length) return []
  const check = about('datagrams', 'small and large UDP datagrams arrive')
  const all = lossesOf(before, now)
  const losses = Map.groupBy(all.filter(isUnintended), ({ verdict }) => verdict)
  const of = (verdict: Verdict, finding: (some: Weighed<Loss>[]) => Finding) => {
    const some = losses.get(verdict)
    return some ? [finding(some)] : []
  }
  const untried = now.datagrams.filter(({ arrivedBytes }) => arrivedBytes === null)
  const whole = now.datagrams.filter(({ sentBytes, arrivedBytes }) => arrivedBytes?.length === sentBytes.length)
  const sizes = [...new Set(whole.flatMap(({ sentBytes }) => sentBytes))].toSorted((a, b) => a - b)
  const findings = [
    ...of('lost', (some) =>
      check.blocks(
        `${some.length} paths lose UDP datagrams: ${listed(some)}`,
        `${whereToLook(some)}. ${orAccept(some)}`,
      ),
    ),
    ...intendedFindings(check, all),
    ...of('doubtful', (some) =>
      check.unsure(
        `${some.length} paths lose UDP datagrams, and no record shows that they worked before: ${listed(some)}`,
        `if the datagrams should arrive: ${whereToLook(some)}`,
      ),
    ),
    ...of('forbidden', (some) =>
      check.warns(
        `NetworkPolicies forbid ${some.length} UDP paths that worked before: ${listed(some)}`,
        'if an application needs these paths, allow them in a policy. To see what changed under Cilium: migrate policies',
      ),
    ),
    ...of('foretold', (some) =>
      check.warns(`as the plan announced, ${externalIpsLeave}: ${listed(some)}`, 'use the ClusterIP: docs/traffic.md'),
    ),
    ...(untried.length === 0
      ? []
      : [
          check.unsure(
            `${untried.length} of ${now.datagrams.length} UDP paths were not tested, because a pod has ended or its node's kernel has no nftables: ${firstFew([...new Set(untried.map(({ what }) => what))])}`,
            'if the paths stay untested, install nftables on their nodes, or test UDP with your applications',
          ),
        ]),
  ]
  if (findings.length === 0 && whole.length === 0)
    return [check.unsure('policies forbid every UDP path that was tested', 'test UDP with your applications')]
  return orFine(findings, check, `datagrams of ${sizes.join(', ')} bytes arrived on ${whole.length} paths`)
}
