/**
 * What deleted pods leave on a node when the CNI changed in between. containerd deletes a pod by the CNI configuration
 * of the moment, so the other network's plugins never clean up.
 */

import { mustWrite, script } from '../../access/ssh/run.ts'
import { goneHostPorts } from '../../changes/cleanup/owners.ts'
import { purge } from '../../changes/cleanup/purge.ts'
import { containerOfFlannelFile, forgetContainers } from '../../cluster/flannel/files.ts'
import type { CniFacts } from '../../cluster/host/cni.ts'
import { ciliumNetworks } from '../../cluster/host/cni-files.ts'
import type { SandboxesFacts } from '../../cluster/pods/containerd.ts'
import type { TaskContext } from '../../engine/model.ts'
import { readNode, type World } from '../../model/steps/world.ts'
import { type PodMove, recreatePods, waitForPods } from './recreate.ts'

// Source: containerd/go-cni cni.go. A stale rule for port 80 can lead to a pod that is gone (rke#3440).

/**
 * Ids of containers that no longer exist, but have files of flannel's plugins.
 * @param before the files before pods were moved. A later file may belong to a pod that is starting now
 * @param sandboxes those of now. null: containerd does not answer, so nothing is known to be deleted
 */
export function deletedContainers(before: CniFacts, sandboxes: SandboxesFacts): string[] {
  if (sandboxes === null) return []
  const running = new Set(sandboxes.filter((sandbox) => sandbox.ready).map((sandbox) => sandbox.id))
  const ids = Object.keys(before.files).flatMap((path) => containerOfFlannelFile(path) ?? [])
  return [...new Set(ids)].filter((id) => !running.has(id)).sort()
}

const isCiliumResult = (path: string): boolean =>
  ciliumNetworks.some((network) => path.startsWith(`/var/lib/cni/results/${network}-`))

/** Whether a node still has files of pods that were on Cilium. */
export const hasLeftovers = ({ files }: CniFacts): boolean => Object.keys(files).some(isCiliumResult)

export const withoutLeftovers = ({ files }: CniFacts): CniFacts => ({
  files: Object.fromEntries(Object.entries(files).filter(([path]) => !isCiliumResult(path))),
})

const removeCiliumResults = 'for network in "$@"; do rm -f -- /var/lib/cni/results/"$network"-*; done'

/** Moves a node's pods to flannel, and then removes the host ports, leases and caches of deleted pods. */
export async function returnPods(world: World, target: string, move: PodMove, task: TaskContext): Promise<void> {
  const before = await readNode(world, ['cni', 'netfilter'], target)
  await recreatePods(world, target, move, task)
  await waitForPods(world, target, move, task)
  await purge(world, target, goneHostPorts(before), task)
  const { sandboxes = null } = (await world.look(['sandboxes'], [target])).nodes[target] ?? {}
  for (const command of [
    forgetContainers(deletedContainers(before.cni, sandboxes)),
    // Last, because `hasLeftovers` looks for these files: after an interruption the step is done again.
    script('forget-results', removeCiliumResults, ciliumNetworks),
  ])
    await mustWrite(world.nodes.get(target), command, task.remainingMs())
}
