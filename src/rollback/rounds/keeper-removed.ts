/** For cilium-to-flannel, which must stay possible when a rollback has brought the keepers back and could not go on. */
import { mustWrite } from '../../access/ssh/run.ts'
import { isFlannelFile, isResultFile } from '../../cluster/flannel/files.ts'
import { bundledCni, runsFlannel } from '../../cluster/k3s/facts.ts'
import type { Operation } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { World } from '../../model/steps/world.ts'
import { handoverOf, withHandover } from '../../moves/in-place/facts.ts'
import { standDown } from '../../moves/in-place/standby.ts'

const isOfPod = (path: string): boolean =>
  path.startsWith('/var/lib/cni/') && isFlannelFile(path) && !isResultFile(path)

export const keeperRemoved: Operation<Facts, World, undefined, { pluginFolder: string }> = {
  name: 'handover.removed',
  reads: ['handover', 'cni-dirs'],
  diff(facts, target) {
    const node = facts.nodes[target]
    if (!node || handoverOf(facts, target) === null) return null
    return { pluginFolder: (runsFlannel(node) ? node.k3s.cni : bundledCni).binDir }
  },
  predict: (facts, target) => withHandover(facts, target, null),
  fingerprint: () => 'keeper',
  render: () => ({ summary: "remove cni-migrate-handover.service, its CNI plugin, its routes and flannel's leases" }),
  async apply(world, target, { pluginFolder }) {
    // The keeper has given flannel a lease for each pod of Cilium. With that, a pod would count as moved, and not be restarted.
    const { files = {} } = (await world.look(['cni'], [target])).nodes[target]?.cni ?? {}
    const leases = Object.values(files).flatMap(({ path, type }) => (type !== 'dir' && isOfPod(path) ? path : []))
    if (leases.length > 0) await mustWrite(world.nodes.get(target), ['rm', '-f', '--', ...leases], 60_000)
    await standDown(world, target, { network: 'flannel', pluginFolder, routes: [] })
  },
  verify: async () => {},
  undo: { notNeeded: 'Cilium is uninstalled by then' },
}
