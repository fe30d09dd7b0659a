import { bind } from '../../engine/model.ts'
import { flannelRuns } from '../flannel/flags.ts'
import type { StepTable } from '../steps/declare.ts'
import { minutes, onCluster } from '../steps/step.ts'
import { policiesCorrected } from './corrected.ts'

export const policySteps = {
  /** Only if the inventory asks for it. */
  'policies-corrected': ({ inventory: { cilium } }) => ({
    ...onCluster,
    title: 'Correct NetworkPolicies that mean something else under Cilium',
    why: 'The corrections change nothing under kube-router. Under Cilium, the corrected policies will mean what they mean today.',
    operation: bind(policiesCorrected, () => cilium),
    undoWhileDown: 'waits',
    risk: "a tool that deploys your policies can undo the corrections, so correct the policies in that tool's source too",
    timeoutMs: minutes(2),
    when: (facts) => cilium.correctPolicies && flannelRuns(facts),
  }),
} satisfies StepTable
