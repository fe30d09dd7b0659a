/**
 * Repairs what an earlier release of migrate left wrong in a cluster that it has moved. No pod restarts, and K3s is not touched.
 * It also removes what is left of flannel, kube-router and the move, and replaces the corrections of NetworkPolicies by one Helm value.
 * Only the steps that the cluster needs change anything.
 */
import { defineRunbook, phase, type RunbookContext } from '../src/library/authoring.ts'
import { builtin, hasCorrections, isDone, rangesStage } from '../src/library/steps.ts'
import { evidenceBefore, safety, verification } from './shared.ts'
import { stagePhase } from './stages.ts'

const repairing = [builtin['pods-mended'](), builtin['nodes-reachable'](), builtin['policies-protected']()]
const cleaning = [
  builtin['kube-router-rules'](),
  builtin['flannel-files'](),
  builtin['flannel-rules'](),
  builtin['former-cni'](),
  builtin['admission-ends'](),
]

/** Nothing is a leftover while K3s runs flannel or kube-router. */
const hasLeftovers = (context: RunbookContext): boolean =>
  isDone(context, [builtin.flags()]) && !isDone(context, cleaning)

export const afterUpdate = defineRunbook({
  name: 'after-update',
  description: 'Repair what an earlier release of migrate left wrong in a moved cluster',
  startsFrom: ['cilium'],
  phases: (context) => [
    phase('checks', 'Checks', [
      hasLeftovers(context) ? builtin['pods-carried']() : [],
      builtin['corrections-can-go'](),
    ]),
    evidenceBefore,
    safety,
    phase('mend', 'Repair', [repairing, hasLeftovers(context) ? cleaning : []]),
    ...[rangesStage(context) ?? []].flat().map(stagePhase), // restart Cilium's agents with policyCIDRMatchMode
    phase('policies', 'Policies', [builtin['corrections-removed']()]), // delete the corrections that this has made needless
    phase('validate', 'Validate', [verification]),
  ],
  finished: (context) =>
    isDone(context, repairing) &&
    !hasCorrections(context.facts) &&
    !hasLeftovers(context) &&
    rangesStage(context) === null,
})
