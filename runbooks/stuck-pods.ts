/**
 * Cleans up after a CNI changed or broke, or a node was switched off: stuck pods, and namespaces stuck in Terminating. Shows why
 * each of them is stuck, then makes the smallest change that frees it. The steps are ordered by what they can cost: sandboxes, pods that are
 * recreated, pods that are not, finalizers, namespaces.
 *
 * It has few checks, because it is for clusters that are not healthy, with any CNI.
 */
import { defineRunbook, phase } from '../src/library/authoring.ts'
import { builtin, isNothingStuck } from '../src/library/steps.ts'

export const stuckPods = defineRunbook({
  name: 'stuck-pods',
  description: 'Free pods and namespaces that are stuck after an incident',
  startsFrom: ['flannel', 'prepared', 'trial', 'commit', 'restarting', 'cilium', 'both', 'neither', 'unknown'],
  phases: () => [
    phase('pods', 'Pods', [builtin['stuck-sandboxes'](), builtin['stuck-pods'](), builtin['stuck-bare-pods']()]),
    phase('namespaces', 'Namespaces', [builtin['stuck-finalizers'](), builtin['stuck-namespaces']()]),
    phase('validate', 'Validate', [builtin['still-stuck']()]),
  ],
  finished: isNothingStuck,
})
