import { FailedError } from '../../base/errors.ts'
import { onCiliumLabel } from '../../cluster/cilium/labels.ts'
import { conflistName } from '../../cluster/host/cni-files.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'

// The kind CiliumNodeConfig exists once the operator has run. The migration guide's v2alpha1 is gone in 1.20.

const kind = { apiVersion: 'cilium.io/v2', kind: 'CiliumNodeConfig' }
const name = 'cni-migrate'
const namespace = 'kube-system'

interface NodeConfigChange {
  there: boolean
  chainingMode: string
}

/**
 * On nodes with the label, the agent writes its CNI configuration and renames all others. Elsewhere it leaves them alone.
 */
const object = (chainingMode: string) => ({
  ...kind,
  metadata: { name, namespace },
  spec: {
    nodeSelector: { matchLabels: onCiliumLabel },
    defaults: {
      'write-cni-conf-when-ready': `/host/etc/cni/net.d/${conflistName}`,
      'custom-cni-conf': 'false',
      'cni-chaining-mode': chainingMode,
      'cni-exclusive': 'true',
    },
  },
})

/** Creates or deletes the object. Its kind exists only after Cilium's operator has started. */
async function set(
  { kube, clock }: World,
  { there, chainingMode }: NodeConfigChange,
  task: TaskContext,
): Promise<void> {
  if (!there) return await kube.delete(kind, name, namespace)
  await waitFor({ clock }, task, 'the CRD CiliumNodeConfig', async () => {
    if ((await kube.get(kind, name, namespace)) === null) await kube.create(object(chainingMode))
    return null
  })
}

/**
 * The CiliumNodeConfig that lets nodes move to Cilium one by one, or its absence. Facts do not contain this object, so
 * the operation always runs.
 */
export const ciliumNodeConfig: Operation<Facts, World, { there: boolean; portmap: boolean }, NodeConfigChange> = {
  name: 'cilium.node-config',
  reads: [],
  diff: (_facts, _target, { there, portmap }) => ({ there, chainingMode: portmap ? 'portmap' : 'none' }),
  predict: (facts) => facts,
  fingerprint: (change) => ({ ...change }),
  render: ({ there, chainingMode }) => ({
    summary: `${there ? 'create' : 'delete'} the CiliumNodeConfig ${namespace}/${name}`,
    diffs: [
      {
        subject: `CiliumNodeConfig ${namespace}/${name}`,
        before: there ? null : JSON.stringify(object(chainingMode).spec, null, 2),
        after: there ? JSON.stringify(object(chainingMode).spec, null, 2) : null,
      },
    ],
  }),
  apply: (world, _target, change, task) => set(world, change, task),
  async verify({ kube }, _target, { there }) {
    const exists = (await kube.get(kind, name, namespace)) !== null
    if (exists !== there)
      throw new FailedError(`the CiliumNodeConfig ${namespace}/${name} ${there ? 'does not exist' : 'still exists'}`)
  },
  undo: {
    how: 'delete the CiliumNodeConfig again, or create it again if this step deleted it',
    run: (world, _target, change, task) => set(world, { ...change, there: !change.there }, task),
  },
}
