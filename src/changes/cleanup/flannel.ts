import { mustRemove, mustWrite } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import { ciliumHasFlannelsName, hasK3sNodeRanges, isOnK3sRange } from '../../cluster/cilium/kept-range.ts'
import { flannelKey, isFlannelFile, isResultFile } from '../../cluster/flannel/files.ts'
import { flannelInterfaces } from '../../cluster/flannel/names.ts'
import { backendOf } from '../../cluster/flannel/network.ts'
import { lostValues } from '../../cluster/values/lost-values.ts'
import type { Finding, Operation } from '../../engine/model.ts'
import { type Facts, withNode } from '../../model/facts/facts.ts'
import { about } from '../../model/steps/finding.ts'
import type { World } from '../../model/steps/world.ts'
import { netfilterPurged, purgeOf } from './purge.ts'

const flannelGone = about('flannel-gone', 'nothing of flannel and kube-router is left')

interface FlannelChange {
  links: string[]
  paths: string[]
}

/** Removes flannel's interfaces and files from a node that no longer runs it. Routes, ARP and FDB entries go with them. */
export const flannelAbsent: Operation<Facts, World, undefined, FlannelChange> = {
  name: 'flannel.absent',
  reads: ['network', 'cni'],
  diff(facts, target) {
    const node = facts.nodes[target]
    if (!node) return null
    // A Cilium that kept the pod range writes results under flannel's name, and containerd needs them to stop its pods.
    const keepsResults = ciliumHasFlannelsName(node) || isOnK3sRange(facts) || hasK3sNodeRanges(facts)
    const change = {
      links: node.network.links.map((link) => link.name).filter((name) => flannelInterfaces.includes(name)),
      paths: Object.values(node.cni.files)
        .filter((file) => file.type !== 'dir' && isFlannelFile(file.path) && !(keepsResults && isResultFile(file.path)))
        .map((file) => file.path)
        .sort(),
    }
    if (change.links.length + change.paths.length === 0) return null
    return backendOf(facts) === 'wireguard-native' ? { ...change, paths: [flannelKey, ...change.paths] } : change
  },
  predict: (facts, target, change) =>
    withNode(facts, target, (node) => {
      const network = {
        ...node.network,
        links: node.network.links.filter((link) => !change.links.includes(link.name)),
        routes: node.network.routes.filter((route) => !change.links.some((link) => route.includes(` dev ${link} `))),
      }
      const files = Object.fromEntries(Object.entries(node.cni.files).filter(([path]) => !change.paths.includes(path)))
      return { network, cni: { files } }
    }),
  // Links and files can change until the step runs: leases change with the pods, and after a reboot there are no links.
  fingerprint: () => null,
  render: (change) => ({
    summary: `delete ${[...change.links, `flannel's files (${change.paths.length})`].join(', ')}`,
    notes: change.paths,
  }),
  async apply(world, target, change) {
    const node = world.nodes.get(target)
    // Leases first: a missing lease tells a rollback that the pod has lost its link (src/moves/pod-restart/to-cilium.ts).
    if (change.paths.length > 0) await mustWrite(node, ['rm', '-f', '--', ...change.paths], 60_000)
    for (const link of change.links)
      await mustRemove(node, { argv: ['ip', 'link', 'delete', link], mode: 'write', timeoutMs: 30_000 }, async () => {
        const { network } = (await world.look(['network'], [target])).nodes[target] ?? {}
        return network?.links.some(({ name }) => name === link) ?? true
      })
  },
  async verify(world, target) {
    const left = flannelAbsent.diff(await world.look(['network', 'cni'], [target]), target, undefined)
    if (left)
      throw new FailedError(`these leftovers of flannel still exist: ${[...left.links, ...left.paths].join(', ')}`, {
        host: target,
      })
  },
  undo: { notNeeded: 'K3s creates the interfaces and files again when the rollback starts it with flannel' },
}

/** Per node: whether every rule, ipset, link and file of kube-router, flannel and this program is gone. */
export function leftoversGone(facts: Facts): Finding[] {
  // While Cilium lacks the network's name, rules of host ports stay behind for that reason, which `values-kept` names.
  // Without sandboxes, none counts as stale.
  const unread = lostValues(facts, true)['cni.configMap'] ? { sandboxes: null } : {}
  return Object.values(facts.nodes).map((node) => {
    const here = flannelGone.on(node.name)
    const rules = (['kube-router', 'flannel', 'cni-migrate'] as const).flatMap((owner) => {
      const left = purgeOf({ ...node, ...unread }, owner)
      return left ? [netfilterPurged.render(left).summary] : []
    })
    const rest = flannelAbsent.diff(facts, node.name, undefined)
    const toDo = [...rules, ...(rest ? [flannelAbsent.render(rest).summary] : [])]
    return toDo.length === 0
      ? here.fine('no rules, interfaces or files')
      : here.blocks(
          `still to do: ${toDo.join('; ')}`,
          'when no other run is in progress, run: migrate plan --runbook after-update',
        )
  })
}
