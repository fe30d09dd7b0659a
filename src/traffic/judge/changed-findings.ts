/** The findings about paths of any sort that have opened, or that differ as announced or as before. Pure. */

import { isInTrial, isMigrated } from '../../cluster/cilium/standing.ts'
import { hasPoliciesOff, policiesOff } from '../../cluster/values/policies-off.ts'
import type { Finding } from '../../engine/model.ts'
import { howToAccept } from '../../model/facts/accepted.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { outside } from '../probes/exposed-ports.ts'
import { pairText } from '../probes/pairs.ts'
import { arePoliciesOpen, isRestartingPods } from './announced.ts'
import { whyForbidden } from './edits.ts'
import { isBroken, type Judged } from './judge.ts'
import { pairsKept, stillClosed } from './pair-findings.ts'
import { pathsText } from './path-text.ts'
import { forEachWhy, ifAny } from './wording.ts'

const listed = (paths: readonly Judged[]): string => firstFew([...new Set(paths.map(pairText))])

/** Those that answer although policies forbid them. A port that has opened to the outside is one of them only beside others. */
export function openedByPolicies(judged: readonly Judged[], now: Facts): Judged[] {
  const opened = judged.filter((one) => isBroken(one) && one.should === 'stay closed' && one.sort !== 'firewalled')
  if (opened.every(({ from }) => from === outside) && !hasPoliciesOff(now)) return []
  return opened.filter((one) => one.from !== outside || whyForbidden(one, now) !== null)
}

/** Cilium's settings count too: the first node that gets them may have no pod whose policy could be tried. */
export function openedFindings(opened: readonly Judged[], before: Facts, now: Facts): Finding[] {
  const work = `forbidden connections work: ${listed(opened)}`
  const isOnCilium = (isInTrial(now) || isMigrated(now)) && !isRestartingPods(now)
  if (isOnCilium && now.kube.policies.length > 0 && hasPoliciesOff(now) && !arePoliciesOpen(before, now))
    return [
      stillClosed.harms(
        [policiesOff],
        `With these values, Cilium enforces no NetworkPolicy${opened.length > 0 ? `, and ${work}` : ''}`,
        `remove policyAuditMode and policyEnforcementMode: never from Cilium's values. If you want policies off, ${howToAccept([policiesOff])}`,
      ),
    ]
  return ifAny(opened, () =>
    stillClosed.blocks(
      `Policies are not enforced, and ${work}`,
      isOnCilium
        ? "run cilium-dbg endpoint list in the Cilium pod of the destination's node. If it shows that policies are enforced, see docs/policies.md#old-entries"
        : "on the destination's node, look for kube-router's rules: iptables -S KUBE-ROUTER-FORWARD",
    ),
  )
}

const foretold = about('foretold-paths', 'paths work as before, unless the plan announced a change')

export function changedFindings(judged: readonly Judged[]): Finding[] {
  const those = (reason: string) => judged.filter(({ edit }) => edit?.reason === reason)
  const { answers: opened = [], silent: lost = [] } = Object.groupBy(
    those('foretold').filter(({ should }) => should !== 'unknown'),
    ({ result }) => result,
  )
  return [
    ...forEachWhy(lost, (why, some) =>
      foretold.warns(`as the plan announced, ${why}: ${pathsText(some)}`, 'see docs/traffic.md'),
    ),
    ...forEachWhy(opened, (why, some) =>
      foretold.notes(`as the plan announced, ${why}. These work now: ${listed(some)}`),
    ),
    ...ifAny(those('as-before'), (some) =>
      pairsKept.warns(
        `these connections fail although policies allow them, or the reverse. They did so before the run too: ${listed(some)}`,
      ),
    ),
  ]
}
