import { bind } from '../../engine/model.ts'
import type { StepTable } from '../../model/steps/declare.ts'
import { minutes, onCluster } from '../../model/steps/step.ts'
import { flannelRuns } from '../flannel/flags.ts'
import { nodesAllowed, policiesCorrected } from './corrected.ts'
import { policiesProtected } from './protected.ts'
import { correctedPolicies } from './protection.ts'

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

  'policies-protected': ({ inventory: { cilium } }) => ({
    ...ofPolicies,
    title: 'Protect the corrected NetworkPolicies from changes that their corrections would defeat',
    why: 'A correction would go on allowing what you close in its policy. An admission policy refuses that change, and names the command that lets it pass.',
    operation: bind(policiesProtected, () => undefined),
    risk: 'a pipeline that edits or deletes a corrected policy fails until you run that command. An unchanged policy is applied as before',
    when: (facts) =>
      (cilium.correctPolicies && flannelRuns(facts)) ||
      facts.kube.protectedPolicies !== undefined ||
      correctedPolicies(facts.kube).length > 0,
  }),
} satisfies StepTable
