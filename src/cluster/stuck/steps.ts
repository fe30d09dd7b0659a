import { bind, CLUSTER } from '../../engine/model.ts'
import { all, type Change, type Gate, minutes } from '../steps/step.ts'
import { stillStuck } from './checks.ts'
import { stuckFinalizersRemoved, stuckNamespacesFinalized } from './finalizers.ts'
import { stuckPodsDeleted, stuckSandboxesStopped } from './pods.ts'

const skippable = 'they stay stuck, and nothing else depends on it'

export const stopSandboxes: Change = {
  kind: 'change',
  id: 'stuck-sandboxes',
  title: 'Create a new sandbox for pods in ContainerCreating',
  why: 'Their sandbox belongs to a network that is gone. A new sandbox keeps the pod, its name and its node.',
  operation: bind(stuckSandboxesStopped, () => undefined),
  targets: all,
  order: 'parallel',
  risk: 'none: their containers do not run',
  timeoutMs: minutes(2),
  skippable,
}

export const deletePods: Change = {
  kind: 'change',
  id: 'stuck-pods',
  title: 'Delete stuck pods that a controller recreates',
  why: 'Their kubelet never finishes deleting them, so their controller does not replace them.',
  operation: bind(stuckPodsDeleted, () => ({ owned: true })),
  targets: all,
  order: 'serial',
  risk: 'their nodes report that none of their containers runs. What they left on a node stays until its kubelet cleans up',
  timeoutMs: minutes(2),
  skippable,
}

export const deleteBarePods: Change = {
  ...deletePods,
  id: 'stuck-bare-pods',
  title: 'Delete stuck pods that NOTHING recreates',
  why: 'They do not run and never will. Skip this step if you still want to look at them.',
  operation: bind(stuckPodsDeleted, () => ({ owned: false })),
  risk: "they are gone for good, with their logs. Their manifests stay in the run's folder",
}

export const removeFinalizers: Change = {
  kind: 'change',
  id: 'stuck-finalizers',
  title: 'Remove finalizers whose controller is gone',
  why: 'These objects are deleted and wait for that controller. Finalizers of Kubernetes itself stay.',
  operation: bind(stuckFinalizersRemoved, () => undefined),
  targets: () => [CLUSTER],
  order: 'serial',
  risk: 'what the controller would have cleaned up stays: a volume, a DNS record, a machine elsewhere. Make sure that the controller is gone for good',
  timeoutMs: minutes(3),
  skippable,
}

export const finalizeNamespaces: Change = {
  kind: 'change',
  id: 'stuck-namespaces',
  title: 'Finalize stuck namespaces that are empty',
  why: 'Every kind of object in the API was listed, and nothing is left in them. Their controller gets the first try.',
  operation: bind(stuckNamespacesFinalized, () => undefined),
  targets: () => [CLUSTER],
  order: 'serial',
  risk: 'an object that is created at this very moment stays in the store without its namespace',
  timeoutMs: minutes(15),
  skippable,
}

export const nothingStuck: Gate = {
  kind: 'gate',
  id: 'still-stuck',
  title: 'Report what is still stuck',
  why: 'Steps may have been skipped, and not everything can be fixed from here.',
  reads: ['stuck', 'kube', 'sandboxes', 'containers'],
  check: stillStuck,
  timeoutMs: minutes(1),
}
