import { CommandFailedError } from '../../access/ssh/errors.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { handoverOf, openedText, withChangedHandover } from './facts.ts'
import { layoutSchema } from './layout.ts'
import { tell } from './program.ts'

/** K3s' configuration of flannel, with our plugin around flannel's. Without `bandwidth`, whose queue would take Cilium's place. */
export const adoptingConflist = JSON.stringify({
  name: 'cbr0',
  cniVersion: '1.0.0',
  plugins: [
    { type: 'cni-migrate', delegate: { hairpinMode: true, forceAddress: true, isDefaultGateway: true } },
    { type: 'portmap', capabilities: { portMappings: true } },
  ],
})

/** @returns null: every pod has its endpoint and Cilium's program. Else which pods have not, and why */
export async function adoptAll(
  world: World,
  node: string,
  command: 'adopt' | 'get-ready',
  task: TaskContext,
): Promise<string | null> {
  try {
    await tell(world, node, command, {}, task.remainingMs())
    return null
  } catch (error) {
    if (!(error instanceof CommandFailedError)) throw error
    const [first, ...others] = error.stderr.trim().split('\n')
    return `${first?.trim().slice(0, 300)}${others.length === 0 ? '' : `; and ${others.length} more pods`}`
  }
}

/** Gives every pod of a node a Cilium endpoint, now and when it starts. flannel goes on carrying it. */
export const podsAdopted: Operation<Facts, World, undefined, { pluginFolder: string }> = {
  name: 'handover.adopted',
  reads: ['cni-dirs'],
  // Always: only the agent knows which pods it has, and the node asks it for each.
  diff: (facts, target) => {
    const node = facts.nodes[target]
    return node ? { pluginFolder: node.k3s.cni.binDir } : null
  },
  predict: (facts, target) => withChangedHandover(facts, target, { adoptsPods: true }),
  fingerprint: ({ pluginFolder }) => pluginFolder,
  render: ({ pluginFolder }) => ({
    summary: `give each pod a Cilium endpoint; install ${pluginFolder}/cni-migrate, which does the same for new pods`,
    notes: ["a pod's interface on the node is renamed to lxc…, and a tc filter keeps its packets on flannel"],
  }),
  async apply(world, target, { pluginFolder }, task) {
    await tell(world, target, 'plug-in', { pluginFolder, configuration: adoptingConflist }, task.remainingMs())
  },
  // Again and again: a pod that was starting has missed the new configuration, and an agent may restart.
  verify: (world, target, _change, task) =>
    waitFor(world, task, `every pod of ${target} to have its endpoint`, async () => {
      const waiting = await adoptAll(world, target, 'adopt', task)
      if (waiting !== null) return waiting
      const left = notAdopted(await world.look(['handover'], [target]), target)
      return left.length === 0 ? null : `these pods have none yet: ${firstFew(left)}`
    }),
  undoUses: layoutSchema.pick({ pluginFolder: true }),
  undo: {
    how: "delete the endpoints, remove Cilium's programs from the pods' interfaces, and restore the names of these interfaces",
    async run(world, target, _change, task) {
      // A node that was down at the switch back follows when its K3s has started.
      await waitFor(world, task, `${target} to learn that the pods must use flannel`, async () => {
        const handover = handoverOf(await world.look(['handover'], [target]), target)
        return handover?.keeperRuns && handover.network !== 'flannel' ? 'the node has not switched back yet' : null
      })
      await tell(world, target, 'release', {}, task.remainingMs())
      // The keeper's files go next.
      const [opened] = openedText(target, handoverOf(await world.look(['handover'], [target]), target))
      if (opened) await task.note('opened', opened)
    },
  },
}

/** Ports of flannel's bridge that Cilium does not know. */
export const notAdopted = (facts: Facts, node: string): string[] =>
  (handoverOf(facts, node)?.bridged ?? []).filter((link) => !link.startsWith('lxc'))
