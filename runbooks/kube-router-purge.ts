/**
 * Removes only what kube-router left, on clusters whose policy controller was switched off earlier. K3s leaves its rules frozen,
 * and they refuse every pod whose address is newer than they are (k3s#7244). K3s, pods and interfaces stay as they are. Rollback
 * restores the rules in their places.
 */
import { defineRunbook, phase } from '../src/library/authoring.ts'
import { builtin, isDone } from '../src/library/steps.ts'
import { evidenceBefore, safety, verification } from './shared.ts'

export const kubeRouterPurge = defineRunbook({
  name: 'kube-router-purge',
  description: 'Remove only the rules that kube-router left when it was switched off',
  startsFrom: ['flannel', 'restarting', 'cilium', 'both', 'neither'],
  phases: () => [
    evidenceBefore,
    safety,
    phase('clean', 'Clean', [builtin['frozen-rules']()]),
    phase('validate', 'Validate', [builtin['frozen-rules-gone'](), verification]),
  ],
  finished: (context) => isDone(context, [builtin['frozen-rules']()]),
})
