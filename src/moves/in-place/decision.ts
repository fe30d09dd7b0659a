/** Which network carries the pods: one ConfigMap, which the keeper of every node reads. */
import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import { decisionName } from '../../cluster/cilium/labels.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { World } from '../../model/steps/world.ts'
import type { Network } from './facts.ts'
import { untaintJoiners } from './joiner-taint.ts'

const metadata = { name: decisionName, namespace: 'kube-system' }
const configMap = { apiVersion: 'v1', kind: 'ConfigMap' }
const rbac = 'rbac.authorization.k8s.io'

/**
 * @param uncommits the servers have flannel again, so a node that has committed follows too, once it has flannel. `network` alone must
 *   not do that: people write it by hand
 */
export const decisionObjects = (network: Network, uncommits = false): KubeObject[] => [
  { ...configMap, metadata, data: { network, ...(uncommits && { uncommit: 'true' }) } },
  {
    apiVersion: `${rbac}/v1`,
    kind: 'Role',
    metadata,
    rules: [{ apiGroups: [''], resources: ['configmaps'], resourceNames: [metadata.name], verbs: ['get', 'watch'] }],
  },
  {
    apiVersion: `${rbac}/v1`,
    kind: 'RoleBinding',
    metadata,
    roleRef: { apiGroup: rbac, kind: 'Role', name: metadata.name },
    subjects: [{ apiGroup: rbac, kind: 'Group', name: 'system:nodes' }],
  },
]

/** Also creates what is missing, as after a restore of the datastore. */
export async function decide(kube: KubeApi, network: Network, { uncommits = false } = {}): Promise<void> {
  await Promise.all(
    decisionObjects(network, uncommits).map(async (object) => {
      if ((await kube.get(object, metadata.name, metadata.namespace)) === null) await kube.create(object)
      else if (object.kind === configMap.kind)
        await kube.patch(configMap, metadata.name, metadata.namespace, {
          data: { uncommit: null, ...Object(object.data) },
        })
    }),
  )
}

export const readDecision = (kube: KubeApi): Promise<KubeObject | null> =>
  kube.get(configMap, metadata.name, metadata.namespace)

async function removeDecision(world: World, task: TaskContext): Promise<void> {
  const { kube } = world
  await untaintJoiners(world, task, true)
  await Promise.all(decisionObjects('flannel').map((object) => kube.delete(object, metadata.name, metadata.namespace)))
}

const named = `the ConfigMap ${metadata.namespace}/${metadata.name}`
const always = { reads: [], diff: () => ({}), predict: (facts: Facts) => facts, fingerprint: () => metadata.name }

/** The API's answers to `apply` are its proof. The next step proves that the nodes can read it. */
export const decisionMade: Operation<Facts, World, undefined, Record<never, never>> = {
  ...always,
  name: 'handover.decision',
  render: () => ({ summary: `create ${named} with network: flannel, and a Role that lets nodes read it` }),
  apply: ({ kube }) => decide(kube, 'flannel'),
  verify: async () => {},
  undo: { how: `delete ${named} and its Role`, run: (world, _target, _change, task) => removeDecision(world, task) },
}

export const decisionGone: Operation<Facts, World, undefined, Record<never, never>> = {
  ...always,
  name: 'handover.decision-gone',
  render: () => ({ summary: `delete ${named} and its Role` }),
  apply: (world, _target, _change, task) => removeDecision(world, task),
  verify: async () => {},
  undo: { how: `create ${named} again, with network: cilium`, run: ({ kube }) => decide(kube, 'cilium') },
}
