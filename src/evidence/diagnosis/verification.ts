/** Whether the cluster works as before. `migrate verify` and the last gate of a run both ask this. */

import { leftoversGone } from '../../changes/cleanup/flannel.ts'
import { failureKeepsCilium } from '../../changes/release/failure-policy.ts'
import { policyMapsFinding } from '../../changes/release/policy-maps.ts'
import { podsOnCilium } from '../../cluster/cilium/carried-pods.ts'
import { agentsWhole } from '../../cluster/cilium/degraded.ts'
import { firewallsNotBypassed } from '../../cluster/cilium/old-iptables.ts'
import { isInTrial, isMigrated } from '../../cluster/cilium/standing.ts'
import { roomLeft } from '../../cluster/host/disk-room.ts'
import { virtualAddressKept } from '../../cluster/k3s/virtual-address.ts'
import { podGettingReady, whilePodsChange } from '../../cluster/pods/starting.ts'
import { admissionGone } from '../../cluster/policies/earlier-releases/admission.ts'
import { correctionsGone } from '../../cluster/policies/earlier-releases/left.ts'
import { rangesMatched } from '../../cluster/policies/running.ts'
import { tunnelPortOf, valuesKept } from '../../cluster/values/lost-values.ts'
import { nodesSparedNow } from '../../cluster/values/node-addresses.ts'
import { type Finding, isBlocking } from '../../engine/model.ts'
import { awaiting } from '../../engine/patience.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts, FamilyName } from '../../model/facts/facts.ts'
import { type StepTable, withOptions } from '../../model/steps/declare.ts'
import { about } from '../../model/steps/finding.ts'
import { type GateBody, minutes } from '../../model/steps/step.ts'
import { movedPodsAlike } from '../../moves/in-place/moved-pods.ts'
import { newcomers } from '../../moves/in-place/newcomers.ts'
import { keepersWork } from '../../moves/in-place/proof.ts'
import { everyPodHasEndpoint, trialFinding } from '../../moves/in-place/trial.ts'
import { chartPodsReady } from '../../moves/stages/chart-pods.ts'
import { stage } from '../../moves/stages/stage.ts'
import { checkReads, checkTraffic } from '../../traffic/check.ts'

const recordedBefore = about('recorded-before', 'the cluster was recorded before')

/** What `verification` needs of the cluster as it is now. */
export const verifiedFamilies = (changed: readonly string[] = []): FamilyName[] => [
  ...checkReads(changed).filter((family) => family !== 'handover'),
  'installation',
  'cni',
  'endpoints',
  // A node reads them in this order. So a pod that ends meanwhile, and lacks its endpoint, also lacks its interface.
  'handover',
  'agent',
  'host',
  'moved',
]

/** What must hold on every cluster whose pods are on Cilium, whatever was before. */
function stateOf({ cilium }: Inventory, now: Facts): Finding[] {
  const isTrial = isInTrial(now)
  if (!isTrial && !isMigrated(now)) return []
  return [
    ...valuesKept(now, cilium),
    ...failureKeepsCilium(now, 'warns'),
    ...podsOnCilium(now, cilium.move, tunnelPortOf(now, cilium.tunnelPort)),
    ...(isTrial ? [trialFinding, ...everyPodHasEndpoint(now)] : leftoversGone(now)),
    policyMapsFinding(now),
    ...movedPodsAlike(now),
    ...nodesSparedNow(now, cilium.version),
    ...agentsWhole(now),
    ...roomLeft(now),
  ]
}

const besideTraffic = (inventory: Inventory, before: Facts, now: Facts): Finding[] =>
  now.kube.reachable
    ? [
        ...whilePodsChange(now, virtualAddressKept(before, now)),
        ...keepersWork(now),
        ...firewallsNotBypassed(now, 'blocks'),
        ...(isInTrial(now) || isMigrated(now) ? newcomers(now, inventory) : []),
        ...whilePodsChange(now, stateOf(inventory, now)),
      ]
    : []

/** @param now with `verifiedFamilies` */
export const verification = (inventory: Inventory, before: Facts, now: Facts): Finding[] => [
  ...checkTraffic(inventory, before, now, { waits: false }),
  ...besideTraffic(inventory, before, now),
  ...rangesMatched(inventory, before, now),
  ...admissionGone(now.kube),
  ...correctionsGone(now, inventory),
]

/** A run must be able to end. It does not wait for what was wrong before it began, or for what can never be known. */
function forRun(findings: readonly Finding[], atStart: readonly Finding[], now: Facts): Finding[] {
  const wasWrong = ({ id, target }: Finding) =>
    atStart.some((one) => one.level === 'blocks' && one.id === id && one.target === target)
  return findings.map((finding): Finding => {
    if (!isBlocking(finding)) return finding
    if (finding.level === 'unknown') return finding.fix === undefined ? { ...finding, atWorst: 'warns' } : finding
    // The commit ends it. To stop would keep the firewall off for longer.
    if (finding.id === 'firewall-bypassed' && isInTrial(now)) return { ...finding, level: 'warns' }
    // Once the keeper has gone, only another run can repair what an earlier release did in this one.
    if (finding.id === 'moved-pods' && !now.nodes[finding.target ?? '']?.handover) return { ...finding, level: 'warns' }
    return wasWrong(finding)
      ? { ...finding, level: 'warns', detail: `${finding.detail}. This check failed before the run too` }
      : finding
  })
}

export const verified = (inventory: Inventory): GateBody => ({
  kind: 'gate',
  title: 'Verify: what worked before works now, unless the plan named it',
  why: 'Every traffic path into and out of the cluster is tested, as migrate verify does.',
  reads: verifiedFamilies(inventory.nodes.map(({ name }) => name)),
  check(now, { before }) {
    if (before === undefined)
      return [
        recordedBefore.unknown(
          'this run has no record of the cluster before its first change',
          'make a new plan and run it: migrate run',
        ),
      ]
    const atStart = before.probed ? stateOf(inventory, before) : []
    return [
      ...checkTraffic(inventory, before, now, { waits: true }),
      ...forRun(besideTraffic(inventory, before, now), atStart, now),
    ]
  },
  timeoutMs: minutes(5),
})

const chartPodsAwaited = (now: Facts): Finding[] =>
  awaiting(podGettingReady(now.kube.pods.filter(({ labels }) => labels['app.kubernetes.io/part-of'] === 'cilium')), [
    chartPodsReady(now),
  ])

export const verificationSteps = {
  /** The last gate of a run. */
  'connectivity-kept': ({ inventory }) => verified(inventory),

  trial: ({ inventory }) => ({
    ...verified(inventory),
    title: 'Verify on Cilium, while flannel stands by',
    why: 'To test Cilium for as long as you like, stop the run here: migrate run --until trial',
    nextCommand:
      'To compare with before: migrate verify. To commit to Cilium: migrate resume. To switch back to flannel: migrate rollback --to before-switch',
  }),

  /** The last step of a stage. It has the stage's id. */
  stage: withOptions({ stage }, (given): GateBody => {
    const { sharesWith, takesOver } = given.stage
    const gate = verified(given.inventory)
    if (sharesWith !== undefined && takesOver === undefined)
      return {
        ...gate,
        title: `Check this stage, which was applied together with ${sharesWith}`,
        why: `The checks of ${sharesWith} have covered this stage of Helm value changes too. A rollback undoes both stages together.`,
        reads: ['kube'],
        check: (now) => chartPodsAwaited(now),
      }
    return {
      ...gate,
      why: 'Every traffic path is tested, as migrate verify does. You can stop here, or roll back to here.',
      check: (now, ...rest) => [...gate.check(now, ...rest), ...chartPodsAwaited(now)],
    }
  }),
} satisfies StepTable
