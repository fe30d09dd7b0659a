/**
 * Cleans up after a CNI changed or broke, or a node was switched off: stuck pods, and namespaces stuck in Terminating. Shows what
 * holds each of them, then does the least that helps. The steps are ordered by what they can cost: sandboxes, pods that are
 * recreated, pods that are not, finalizers, namespaces.
 *
 * It has few checks, because it is for clusters that are not whole, with any CNI.
 */

import { defineRunbook, phase } from '../src/library/authoring.ts'
import {
  deleteBarePods,
  deletePods,
  finalizeNamespaces,
  isAnythingStuck,
  nothingStuck,
  removeFinalizers,
  stopSandboxes,
  stuckPodsChecks,
} from '../src/library/steps.ts'

export const stuckPods = defineRunbook({
  name: 'stuck-pods',
  description: 'Free pods and namespaces that are stuck after an incident',
  // An API that can't be read does not mean that nothing is stuck.
  finished: ({ facts }) => facts.kube.reachable && facts.stuck?.error === null && !isAnythingStuck(facts),
  phases: ({ inventory }) => [
    phase('checks', 'Checks', stuckPodsChecks(inventory)),
    phase('pods', 'Pods', [stopSandboxes, deletePods, deleteBarePods]),
    phase('namespaces', 'Namespaces', [removeFinalizers, finalizeNamespaces]),
    phase('validate', 'Validate', [nothingStuck]),
  ],
})
