import { bind } from '../../engine/model.ts'
import type { StepTable } from '../../model/steps/declare.ts'
import { minutes, onCluster } from '../../model/steps/step.ts'
import { nodesAllowed, policiesCorrected } from './corrected.ts'
import { admissionRemoved } from './earlier-releases/admission.ts'

const ofPolicies = { ...onCluster, undoWhileDown: 'waits', timeoutMs: minutes(2) } as const
const risk = 'a correction does not follow later edits of your policy. migrate export writes the corrections for Git'

/** The plan of a move has them even if it corrects nothing. A policy may be newer than the plan. */
export const policySteps = {
  'policies-corrected': ({ inventory: { cilium } }) => ({
    ...ofPolicies,
    title: 'Correct NetworkPolicies that mean something else under Cilium',
    why: 'The corrections change nothing under kube-router. Under Cilium, the corrected policies will mean what they mean today.',
    operation: bind(policiesCorrected, () => cilium),
    effects: ['corrects-policies'],
    risk,
    when: () => cilium.correctPolicies,
  }),

  'policies-allow-nodes': ({ inventory: { cilium } }) => ({
    ...ofPolicies,
    title: 'Add CiliumNetworkPolicies for the nodes that your policies allow by ipBlock',
    why: 'Under Cilium, an ipBlock matches no node and no API server. These policies are in force before Cilium enforces any.',
    operation: bind(nodesAllowed, () => cilium),
    effects: ['corrects-policies'],
    risk,
    when: () => cilium.correctPolicies,
  }),

  'policies-protected': {
    ...ofPolicies,
    title: 'Remove the admission policy that an earlier release has added',
    why: 'It refuses changes of corrected NetworkPolicies. K3s answers a refused upgrade of a HelmChart by deleting that application.',
    operation: bind(admissionRemoved, () => undefined),
    risk: 'none',
    when: ({ kube }) => kube.protectedPolicies !== undefined,
  },
} satisfies StepTable
