import { dirname } from 'node:path'
import { z } from 'zod'
import { mustWrite, script } from '../../access/ssh/run.ts'
import { shellFile } from '../../base/shell-file.ts'
import { recreateAgents } from '../../changes/release/agents-restarted.ts'
import { hasLabels, labelRemoval, labelsOf, onCiliumLabel, withLabels } from '../../cluster/cilium/labels.ts'
import { conflistName, withCniFile } from '../../cluster/host/cni-files.ts'
import type { Operation } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { pathSchema } from '../../model/facts/names.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'

interface NodeOnCilium {
  /** Where containerd looks for CNI configurations while K3s runs flannel. */
  confDir: string
  /** Files `*.cilium_bak` that were there before. A rollback leaves them alone. */
  strangers: string[]
}

const node = { apiVersion: 'v1', kind: 'Node' }

const giveBackScript = shellFile(import.meta.url, './return-cni-config.sh')

const cniConfProblem = (facts: Facts, target: string, confDir: string): string | null =>
  facts.nodes[target]?.cni.files[`${confDir}/${conflistName}`] ? null : `${conflistName} does not exist yet`

/**
 * Puts a node's new pods on Cilium while flannel still runs. With the label, the agent writes its CNI configuration into
 * K3s' directory, where containerd finds it before flannel's. Running pods stay on flannel.
 */
export const nodeOnCilium: Operation<Facts, World, undefined, NodeOnCilium> = {
  name: 'node.on-cilium',
  reads: ['kube', 'cni', 'k3s'],
  diff(facts, target) {
    const nodeFacts = facts.nodes[target]
    if (!nodeFacts) return null
    const { confDir } = nodeFacts.k3s.cni
    if (hasLabels(labelsOf(facts, target), onCiliumLabel) && cniConfProblem(facts, target, confDir) === null)
      return null
    const strangers = Object.keys(nodeFacts.cni.files).filter(
      (path) => dirname(path) === confDir && path.endsWith('.cilium_bak'),
    )
    return { confDir, strangers }
  },
  predict: (facts, target, { confDir }) =>
    facts.nodes[target]
      ? withCniFile(withLabels(facts, target, onCiliumLabel), target, `${confDir}/${conflistName}`, 0o600, null)
      : facts,
  fingerprint: ({ confDir }) => confDir,
  render: ({ confDir }) => ({
    summary: `set the label ${Object.keys(onCiliumLabel)} on the node and recreate its agent, which then writes ${confDir}/${conflistName}`,
  }),
  async apply(world, target, _change, task) {
    await world.kube.patch(node, target, undefined, { metadata: { labels: onCiliumLabel } })
    await recreateAgents(world, [target], task)
  },
  verify: (world, target, { confDir }, task) =>
    waitFor(world, task, `Cilium's CNI configuration on ${target}`, async () =>
      cniConfProblem(await world.look(['cni'], [target]), target, confDir),
    ),
  undoUses: z.object({ confDir: pathSchema, strangers: z.array(pathSchema) }),
  undo: {
    how: "remove the label; recreate the agent, unless the node's safety timer has stopped it to restore the network; remove Cilium's CNI configuration and restore flannel's",
    async run(world, target, { confDir, strangers }, task) {
      await world.kube.patch(node, target, undefined, { metadata: { labels: labelRemoval(onCiliumLabel) } })
      // An agent that a guard keeps stopped could cut the node off again.
      const { nodes } = await world.look(['guards'], [target])
      if (nodes[target]?.guards?.holdsAgent !== true) await recreateAgents(world, [target], task)
      const command = script('give-cni-back', giveBackScript, [confDir, conflistName, ...strangers])
      await mustWrite(world.nodes.get(target), command, 30_000)
    },
  },
}
