/** Corrects the planned changes that the facts without the move can't show. Pure. */

import { withoutFlannel } from '../../cluster/flannel/flags.ts'
import { k3sFlags } from '../../cluster/k3s/flags.ts'
import { withoutKubeProxy } from '../../cluster/k3s/service-flags.ts'
import type { PlannedStep, Target } from '../../engine/model.ts'
import type { FoundMove } from './find-move.ts'
import { kubeProxyOffIn } from './former-flags.ts'

/** By the operation whose change it is. undefined: the planned change stays. */
const corrections: Readonly<Record<string, (move: FoundMove, target: Target) => unknown>> = {
  // kube-router's rules may be gone by now.
  'handover.committed': ({ origins }, target) => ({ hadKubeRouter: origins[target]?.hadKubeRouter ?? true }),

  [k3sFlags.name]({ facts, unmoved }, target) {
    const node = facts.nodes[target]
    const flags = { ...withoutFlannel, ...withoutKubeProxy }
    return node && kubeProxyOffIn(node.k3s) ? k3sFlags.diff(unmoved, target, { flags }) : undefined
  },

  'take-over.way-back': ({ holder, idOnNodes }) =>
    holder && holder.runId !== idOnNodes ? { remember: holder.runId } : undefined,
}

export function withFoundChanges(step: PlannedStep, move: FoundMove): PlannedStep {
  const correct = corrections[step.operation ?? '']
  if (correct === undefined) return step
  return { ...step, tasks: step.tasks.map((task) => ({ ...task, change: correct(move, task.target) ?? task.change })) }
}
