import { flannelRuns } from '../../cluster/flannel/flags.ts'
import { bind } from '../../engine/model.ts'
import { announcements } from '../../model/steps/announcements.ts'
import { nodesFor, rollbackOnly, type StepTable, wave, withOptions } from '../../model/steps/declare.ts'
import { all, minutes, onNodes } from '../../model/steps/step.ts'
import { ciliumPodsAdmittedOnRollback, nobodyAdmittedOnRollback } from './admitted.ts'
import { frozenRulesPurged, kubeRouterGone } from './frozen-rules.ts'
import { guardedRules } from './guarded-steps.ts'
import { owners } from './owners.ts'
import { netfilterPurged, readsOf } from './purge.ts'

const everywhere = {
  title: "Remove kube-router's rules and ipsets",
  why: 'Nothing updates these rules any more, so they refuse every new pod address. From this step until the step policies-on, no NetworkPolicy is enforced.',
  risk: 'every pod is open to every other until the step policies-on',
  exposure: announcements['policies-open'],
  effects: ['removes-rules', 'pauses-policies'] as const,
}

/** With closed policies, when all pods of a wave are on Cilium, which enforces their policies. */
const inWave = {
  title: "Remove kube-router's stale rules and ipsets from the nodes of this wave",
  why: "Cilium enforces the policies on these nodes now, and kube-router's rules mistake marks on Cilium's packets for their own.",
  risk: "in a rollback, no policy protects the pods of these nodes from their return to flannel until K3s' policy controller runs again",
}

const inPlace = {
  title: everywhere.title,
  why: "Nothing updates kube-router's rules any more, and Cilium enforces the policies.",
  risk: 'none',
}

const onEveryNode = { targets: all, order: 'parallel', timeoutMs: minutes(2), when: flannelRuns } as const

export const kubeRouterSteps = {
  'kube-router-rules': withOptions({ wave: wave.optional() }, { undoneIn: 'guards' }, (given) =>
    guardedRules({
      ...onNodes(nodesFor(given)),
      effects: ['removes-rules'],
      ...(given.inventory.cilium.move.kind === 'in-place' ? inPlace : given.wave ? inWave : everywhere),
      operation: bind({ ...netfilterPurged, reads: readsOf(owners['kube-router']) }, () => ({
        owner: 'kube-router' as const,
      })),
      checkedAgainBy: 'leftovers-gone',
      timeoutMs: minutes(2),
    }),
  ),

  /** For a cluster whose policy controller was switched off earlier: K3s runs, and nothing else changes. */
  'frozen-rules': guardedRules({
    kind: 'change',
    title: "Remove kube-router's stale rules and ipsets",
    why: 'Nothing updates these rules any more, so they refuse every new pod address.',
    operation: bind(frozenRulesPurged, () => undefined),
    effects: ['removes-rules', 'purges-frozen-rules'],
    undoWhileDown: 'goes-on',
    targets: all,
    order: 'serial',
    risk: 'connections that these rules refuse work afterwards. NetworkPolicies are enforced only if another policy controller runs',
    timeoutMs: minutes(2),
  }),

  'frozen-rules-gone': {
    kind: 'gate',
    title: 'Nothing of kube-router is left, and nothing writes its rules again',
    why: 'The run reads every rule and ipset again.',
    reads: ['netfilter', 'sandboxes', 'k3s'],
    check: kubeRouterGone,
    timeoutMs: minutes(1),
  },

  /** It stands where the run stops enforcing policies. A rollback from an earlier step opens nothing. */
  'mixed-way-back': rollbackOnly({
    ...onEveryNode,
    title: 'let pods that are still on Cilium connect to pods that are back on flannel',
    why: 'kube-router cannot tell which pod on Cilium connects, so it would refuse all of them until they are back on flannel.',
    operation: ciliumPodsAdmittedOnRollback,
  }),

  /** It stands right before pods-way-back, so a rollback does this right after. */
  'policies-way-back': rollbackOnly({
    ...onEveryNode,
    title: 'enforce every policy again',
    why: 'By this step of the rollback, all pods are on flannel again.',
    operation: nobodyAdmittedOnRollback,
  }),
} satisfies StepTable
