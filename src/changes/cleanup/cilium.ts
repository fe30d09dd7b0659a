import { mustWrite, script } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { ipv6PodRange } from '../../cluster/flannel/network.ts'
import type { CniFacts } from '../../cluster/host/cni.ts'
import { defaultConfDir } from '../../cluster/host/cni-files.ts'
import { askHost } from '../../cluster/host/requests.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import { type Facts, withNode } from '../../model/facts/facts.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { undoUnderGuard } from '../guard/under-guard.ts'
import { owners } from './owners.ts'
import { netfilterPurged, type PurgeChange, purge, purgedTables, purgeOf } from './purge.ts'
import { changedBy, restoreSysctls, sysctlsOf } from './sysctls.ts'

/*
 * An uninstall changes nothing on the nodes, and cilium-dbg post-uninstall-cleanup leaves rules, lxc interfaces, the
 * sysctl file and K3s' CNI folder. Leftover programs for Services make connections to old addresses hang, also from the
 * host. Leftover rules in the table raw have broken DNS on flannel (cilium#17292).
 */

/** Cilium's files on a node. An uninstall leaves them there. */
export const ciliumFiles = [
  '/etc/sysctl.d/99-zzz-override_cilium.conf',
  '/opt/cni/bin/cilium-cni',
  '/opt/cni/bin/loopback',
  // This program copies it there for Cilium (src/cluster/host/cni-files.ts).
  '/opt/cni/bin/portmap',
  // K3s' plugin folder with flannel; it depends on the release. `loopback` is K3s' own there.
  '/var/lib/rancher/k3s/data/cni/cilium-cni',
  '/var/lib/rancher/k3s/data/current/bin/cilium-cni',
  ...['/etc/cni/net.d', '/var/lib/rancher/k3s/agent/etc/cni/net.d'].flatMap((folder) => [
    `${folder}/05-cilium.conf`,
    `${folder}/05-cilium.conflist`,
  ]),
] as const

/**
 * Removes everything that an uninstalled Cilium left on a node. Run it under a guard: it changes the node's network.
 * @param kept paths that are not Cilium's, or existed before it
 */
async function cleanNode(world: World, target: string, kept: readonly string[], task: TaskContext): Promise<void> {
  // An agent that is still ending may create its links again: then this fails, and is done once more.
  await waitFor(world, task, `Cilium's interfaces on ${target} to stay deleted`, async () => {
    const how = { mode: 'write', timeoutMs: Math.min(task.remainingMs(), 60_000) } as const
    await askHost(world.nodes.get(target), 'cilium-leftovers', { files: ciliumFiles, kept }, how)
    return null
  })
  await purge(world, target, owners.cilium, task)
  await askHost(world.nodes.get(target), 'empty-raw-table', {}, { mode: 'write', timeoutMs: 30_000 })
}

/** Longer than a sync of kube-router with thousands of rules. */
const quietMs = 3_000

/** kube-router writes back the whole filter table that it read before: with Cilium's rules, if they went in between. */
async function keepRulesRemoved(world: World, target: string, task: TaskContext): Promise<void> {
  let removedMs = world.clock.nowMs()
  await waitFor(world, task, `Cilium's rules on ${target} to stay removed`, async () => {
    const isLast = world.clock.nowMs() - removedMs >= quietMs
    const node = (await world.look(['netfilter'], [target])).nodes[target]
    if (await purge(world, target, owners.cilium, task, node)) removedMs = world.clock.nowMs()
    else if (isLast || !node || purgeOf(node, 'kube-router') === null) return null
    return "a sync of kube-router may write Cilium's rules back"
  })
}

interface AbsentChange {
  links: string[]
  paths: string[]
  rules: PurgeChange | null
}

const isCiliumLink = (link: string): boolean =>
  /^(cilium_(host|net|vxlan|geneve|wg0)|lxc_health|lxc[0-9a-f]{12})$/.test(link)

const backupSuffix = '.cilium_bak'
/** A CNI configuration of someone else that an agent renamed. It gets its name back. */
const isRenamed = (path: string): boolean => /\/net\.d\/[^/]+\.cilium_bak$/.test(path)

/** Linux distributions install these plugins too, but with many others. */
const commonPlugins = ['/opt/cni/bin/loopback', '/opt/cni/bin/portmap']

/** None if all plugins in the folder came with Cilium. */
export function pluginsOfOthers({ files }: CniFacts): string[] {
  const isCiliums =
    files['/opt/cni/bin/cilium-cni'] !== undefined &&
    Object.keys(files).every((path) => !path.startsWith('/opt/cni/bin/') || ciliumFiles.some((own) => own === path))
  return isCiliums ? [] : commonPlugins
}

/** The tables that a planned removal takes rules from, as a guard names them. */
export const ciliumTables = (change: unknown): string[] => {
  const { rules } = change as AbsentChange
  return rules ? purgedTables(rules) : []
}

/** Removes from a node what an uninstalled Cilium left there: links, rules, programs and files. */
export const ciliumAbsent: Operation<Facts, World, undefined, AbsentChange> = {
  name: 'cilium.absent',
  reads: ['network', 'cni', 'netfilter', 'sandboxes', 'k3s'],
  diff(facts, target) {
    const node = facts.nodes[target]
    if (!node) return null
    const links = node.network.links.map((link) => link.name).filter(isCiliumLink)
    const kept = pluginsOfOthers(node.cni)
    const paths = [
      ...ciliumFiles.filter((path) => node.cni.files[path] !== undefined && !kept.includes(path)),
      ...Object.keys(node.cni.files).filter(isRenamed),
    ]
    const rules = purgeOf(node, 'cilium')
    return links.length + paths.length === 0 && rules === null ? null : { links: links.sort(), paths, rules }
  },
  predict(facts, target, change) {
    const cleaned = withNode(facts, target, ({ network, cni }) => {
      const links = network.links.filter(({ name }) => !change.links.includes(name))
      const files = Object.entries(cni.files).flatMap(([path, file]) => {
        if (!change.paths.includes(path)) return [[path, file]]
        const original = path.slice(0, -backupSuffix.length)
        return isRenamed(path) && !cni.files[original] ? [[original, { ...file, path: original }]] : []
      })
      return { network: { ...network, links }, cni: { files: Object.fromEntries(files) } }
    })
    return change.rules ? netfilterPurged.predict(cleaned, target, change.rules) : cleaned
  },
  // Links change whenever a pod does, and after a reboot there are none.
  fingerprint: () => 'what Cilium left',
  render: ({ links, paths, rules }) => ({
    summary: `remove Cilium's BPF programs, interfaces (${links.length}) and files (${paths.length})${rules ? `; ${netfilterPurged.render(rules).summary}` : ''}`,
    diffs: rules ? (netfilterPurged.render(rules).diffs ?? []) : [],
    notes: [...links, ...paths],
  }),
  async apply(world, target, { paths }, task) {
    const kept = commonPlugins.filter((path) => !paths.includes(path))
    await cleanNode(world, target, kept, task)
  },
  async verify(world, target) {
    const left = ciliumAbsent.diff(await world.look(['network', 'cni', 'netfilter'], [target]), target, undefined)
    if (left) throw new FailedError(`still to do: ${ciliumAbsent.render(left).summary}`, { host: target })
  },
  undo: { notNeeded: "Cilium's agent creates these interfaces and files again when it is installed" },
}

const endAgent = shellFile(import.meta.url, './end-agent.sh')

/** Cleans the node in a rollback. It is registered before Cilium is installed, so it runs after Cilium is uninstalled. */
export const ciliumRollback = onRollback({
  name: 'cilium.way-back',
  reads: ['cni', 'kernel'],
  /** Notes of an older version have no sysctls. */
  note: (facts, target): { existed: string[]; sysctls?: Record<string, string>; hasIpv6?: true } => ({
    ...(ipv6PodRange(facts) && { hasIpv6: true }),
    sysctls: sysctlsOf(facts, target),
    existed: Object.keys(facts.nodes[target]?.cni.files ?? {}).filter((path) => !/\s/.test(path)),
  }),
  how: "remove Cilium's interfaces, rules, BPF programs and files from the node, and restore the sysctls and the names of CNI configurations; a timer restores the node's network if that cuts the node off",
  run: (world, target, note, task) =>
    undoUnderGuard(world, [target], { agent: false, tables: [] }, task, async (own) => {
      const kept = note.existed.filter(
        (path) => /^\/(etc|opt)\//.test(path) || path.endsWith('.cilium_bak') || path.endsWith('/cilium-cni'),
      )
      await mustWrite(world.nodes.get(target), script('end-agent', endAgent, []), 30_000)
      // helm may be failing, and the uninstall lifts a guard's stop only when it is done.
      await world.guards.release(target)
      await cleanNode(world, target, kept, own)
      const { values, kubeProxyReplacement } = world.inventory.cilium
      const installed = { ...values, kubeProxyReplacement, ...(note.hasIpv6 && { ipv6: { enabled: true } }) }
      await restoreSysctls(world, target, changedBy(null, installed, note.sysctls ?? {}))
      await keepRulesRemoved(world, target, own)
    }),
})

const filesInK3sDirs = ciliumFiles.filter((path) => path.startsWith('/var/lib/rancher/'))

/**
 * Removes Cilium's files from the CNI directories that K3s uses with flannel, once K3s runs without it. If K3s got flannel
 * back one day, it would find Cilium's configuration there before flannel's.
 */
export const formerCniAbsent: Operation<Facts, World, undefined, { paths: string[] }> = {
  name: 'cni.former-absent',
  reads: ['cni', 'k3s'],
  diff(facts, target) {
    const node = facts.nodes[target]
    if (!node || node.k3s.cni.confDir !== defaultConfDir) return null
    const paths = filesInK3sDirs.filter((path) => node.cni.files[path] !== undefined)
    return paths.length === 0 ? null : { paths }
  },
  predict: (facts, target, { paths }) =>
    withNode(facts, target, (node) => {
      const files = Object.fromEntries(Object.entries(node.cni.files).filter(([path]) => !paths.includes(path)))
      return { cni: { files } }
    }),
  // The plan is made before the agents write these files.
  fingerprint: () => 'what Cilium has where K3s looks with flannel',
  render: ({ paths }) => ({
    summary: `remove Cilium's files (${paths.length}) from K3s' former CNI directories`,
    notes: paths,
  }),
  async apply(world, target, { paths }) {
    await mustWrite(world.nodes.get(target), ['rm', '-f', '--', ...paths], 30_000)
  },
  async verify(world, target) {
    const left = formerCniAbsent.diff(await world.look(['cni', 'k3s'], [target]), target, undefined)
    if (left) throw new FailedError(`these files still exist: ${left.paths.join(', ')}`, { host: target })
  },
  undo: { notNeeded: "Cilium's agents write these files again if they need them" },
}
