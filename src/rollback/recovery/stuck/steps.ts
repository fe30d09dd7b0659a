import { bind } from '../../../engine/model.ts'
import type { StepTable } from '../../../model/steps/declare.ts'
import { all, type ChangeBody, minutes, onCluster, onEveryNode } from '../../../model/steps/step.ts'
import { stillStuck } from './checks.ts'
import { stuckFinalizersRemoved, stuckNamespacesFinalized } from './finalizers.ts'
import { ifAccepted } from './named-finalizers.ts'
import { stuckPodsDeleted, stuckSandboxesStopped } from './pods.ts'

const skippable = 'these objects stay stuck, and no other step depends on this one'

const stuckPods: ChangeBody = {
  kind: 'change',
  title: 'Delete stuck pods that a controller recreates',
  why: 'The kubelet never finishes deleting these pods, so their controller does not replace them.',
  operation: bind(stuckPodsDeleted, () => ({ owned: true })),
  effects: ['frees-stuck-objects'],
  targets: all,
  order: 'serial',
  risk: "the pods' nodes report that none of their containers runs. What the pods left on a node stays until its kubelet cleans up",
  timeoutMs: minutes(2),
  skippable,
}

export const stuckSteps = {
  'stuck-sandboxes': {
    ...onEveryNode,
    title: 'Create a new sandbox for pods in ContainerCreating',
    why: 'The sandboxes of these pods belong to a network that is gone. A new sandbox keeps the pod, its name and its node.',
    operation: bind(stuckSandboxesStopped, () => undefined),
    risk: 'none: their containers do not run',
    timeoutMs: minutes(2),
    skippable,
  },

  'stuck-pods': stuckPods,

  'stuck-bare-pods': {
    ...stuckPods,
    title: 'Delete stuck pods that NOTHING recreates',
    why: 'These pods do not run and never will. Skip this step if you still want to look at them.',
    operation: bind(stuckPodsDeleted, () => ({ owned: false })),
    risk: "these pods are deleted for good, with their logs. The manifests of the deleted pods stay in the run's folder",
  },

  'stuck-finalizers': ({ inventory }) => ({
    ...onCluster,
    title: 'Remove finalizers whose controller is gone',
    why: 'These objects are being deleted, and wait for a controller to remove their finalizers. Finalizers of Kubernetes itself stay.',
    operation: bind(stuckFinalizersRemoved, () => ifAccepted(inventory.accept)),
    risk: 'what the controller would have cleaned up stays: a volume, a DNS record, a machine elsewhere. Make sure that the controller is gone for good',
    timeoutMs: minutes(3),
    skippable,
  }),

  'stuck-namespaces': ({ inventory }) => ({
    ...onCluster,
    title: 'Finalize stuck namespaces that are empty',
    why: "migrate listed every kind of object, and found none in these namespaces. migrate first lets Kubernetes' namespace controller try to delete them.",
    operation: bind(stuckNamespacesFinalized, () => ifAccepted(inventory.accept)),
    risk: 'an object that is created at this very moment stays in the datastore without its namespace',
    timeoutMs: minutes(15),
    skippable,
  }),

  'still-stuck': {
    kind: 'gate',
    title: 'Report what is still stuck',
    why: "Steps may have been skipped, and migrate can't repair everything.",
    reads: ['stuck', 'kube', 'sandboxes', 'containers'],
    check: stillStuck,
    timeoutMs: minutes(1),
  },
} satisfies StepTable
