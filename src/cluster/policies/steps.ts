import { bind } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext, StepTable } from '../../model/steps/declare.ts'
import { minutes, onCluster, preflightGate } from '../../model/steps/step.ts'
import { admissionRemoved } from './earlier-releases/admission.ts'
import { nodesAllowed, policiesCorrected } from './earlier-releases/corrected.ts'
import { correctionsToCome } from './earlier-releases/correction.ts'
import { correctionsCanGo, correctionsLeft, judgedBy } from './earlier-releases/left.ts'
import { correctionsRemoved } from './earlier-releases/removed.ts'

const ofPolicies = { ...onCluster, undoWhileDown: 'waits', timeoutMs: minutes(2) } as const

export const hasCorrections = ({ kube }: Facts): boolean => correctionsLeft(kube).length > 0

/** No new plan has such a step. A run of an earlier release makes the corrections that its plan shows. */
const correcting = (id: string, operation: typeof policiesCorrected, context: PlanningContext) =>
  ({
    ...ofPolicies,
    why: 'Only a run that 0.33 or an earlier release has begun makes corrections.',
    operation: bind(operation, (now) => correctionsToCome(now, context, [id])),
    effects: ['corrects-policies'],
    risk: 'a correction does not follow later edits of your policy. The runbook after-update removes the corrections',
    when: () => context.begun?.steps.some(({ stepId }) => stepId === id) === true,
  }) as const

export const policySteps = {
  'policies-corrected': (context) => ({
    title: 'Correct NetworkPolicies that mean something else under Cilium',
    ...correcting('policies-corrected', policiesCorrected, context),
  }),

  'policies-allow-nodes': (context) => ({
    title: 'Add CiliumNetworkPolicies for the nodes that your policies allow by ipBlock',
    ...correcting('policies-allow-nodes', nodesAllowed, context),
  }),

  'policies-protected': {
    ...ofPolicies,
    title: 'Remove the admission policy that an earlier release has added',
    why: 'It refuses changes of corrected NetworkPolicies. K3s answers a refused upgrade of a HelmChart by deleting that application.',
    operation: bind(admissionRemoved, () => undefined),
    risk: 'none',
    when: ({ kube }) => kube.protectedPolicies !== undefined,
  },

  'corrections-can-go': ({ inventory }) => ({
    ...preflightGate({
      title: 'The corrections of an earlier release can go',
      why: 'A correction goes on allowing what you close in its policy. It stays as long as a connection depends on it.',
      reads: judgedBy,
      check: (facts) => correctionsCanGo(facts, inventory),
    }),
    when: hasCorrections,
  }),

  'corrections-removed': {
    ...ofPolicies,
    undoneIn: 'stages',
    title: 'Delete the corrections that an earlier release has added',
    why: 'A correction goes on allowing what you close in its policy. In a namespace where a connection depends on one, all stay.',
    operation: bind(correctionsRemoved, () => undefined),
    risk: 'a GitOps tool that has the exported policies.yaml creates them again',
    when: hasCorrections,
  },
} satisfies StepTable
