import { readFile, removeFile, writeFileAtomic } from '../../access/ssh/files.ts'
import { mustWrite, script } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Operation } from '../../engine/model.ts'
import { type Facts, withNode } from '../../model/facts/facts.ts'
import type { World } from '../../model/steps/world.ts'

/*
 * The folders change at the restart that switches flannel off, and a node with empty ones is NotReady. Until then K3s
 * ignores /etc/cni/net.d, so Cilium's file can be put there ahead. Source: K3s pkg/agent/templates/templates_linux.go,
 * k3s#10869, #11497.
 */

/** Where containerd looks for CNI files if K3s runs without flannel. */
export const defaultConfDir = '/etc/cni/net.d'
export const defaultBinDir = '/opt/cni/bin'
export const conflistName = '05-cilium.conflist'
export const conflistPath = `${defaultConfDir}/${conflistName}`

interface SeedChange {
  conflist: { before: null; after: string }
}

/** The names of Cilium's CNI network, with and without portmap. */
export const ciliumNetworks = ['portmap', 'cilium'] as const

/** As Cilium's agent (1.16 to 1.19) writes it, so that the agent has nothing to change. */
export const conflistText = (portmap: boolean, name = portmap ? 'portmap' : 'cilium', more: object[] = []): string =>
  `${JSON.stringify(
    {
      cniVersion: '0.3.1',
      name,
      plugins: [
        { type: 'cilium-cni', 'enable-debug': false, 'log-file': '/var/run/cilium/cilium-cni.log' },
        ...(portmap ? [{ type: 'portmap', capabilities: { portMappings: true } }] : []),
        ...more,
      ],
    },
    null,
    2,
  )}\n`

async function removeAll(world: World, target: string, paths: readonly string[]): Promise<void> {
  const node = world.nodes.get(target)
  for (const path of paths) {
    const now = await readFile(node, path)
    if (now) await removeFile(node, path, now.sha256)
  }
}

/**
 * Writes Cilium's CNI configuration before K3s is restarted without flannel. Until then, K3s does not read it. Without it, the nodes
 * would come back NotReady.
 */
export const cniSeeded: Operation<Facts, World, { portmap: boolean }, SeedChange> = {
  name: 'cni.seeded',
  reads: ['cni'],
  diff(facts, target, wanted) {
    const node = facts.nodes[target]
    if (!node || node.cni.files[conflistPath]) return null
    return { conflist: { before: null, after: conflistText(wanted.portmap) } }
  },
  predict: (facts, target, change) => withCniFile(facts, target, conflistPath, 0o600, change.conflist.after),
  fingerprint: (change) => ({ conflist: change.conflist }),
  render: (change) => ({
    summary: `write ${conflistPath}`,
    diffs: [{ subject: conflistPath, before: change.conflist.before, after: change.conflist.after }],
  }),
  async apply(world, target, change) {
    const node = world.nodes.get(target)
    await mustWrite(node, ['mkdir', '-p', defaultConfDir, defaultBinDir], 30_000)
    await writeFileAtomic(node, conflistPath, Buffer.from(change.conflist.after), {
      mode: 0o600,
      uid: 0,
      gid: 0,
      expectedSha256Before: null,
    })
  },
  async verify(world, target) {
    const files = (await world.look(['cni'], [target])).nodes[target]?.cni.files ?? {}
    for (const path of [conflistPath, `${defaultBinDir}/cilium-cni`, `${defaultBinDir}/loopback`])
      if (!files[path])
        throw new FailedError(`${target} has no ${path}. Without it, the node would become NotReady`, { host: target })
  },
  undo: { how: `remove ${conflistPath}`, run: (world, target) => removeAll(world, target, [conflistPath]) },
}

const copyScript = shellFile(import.meta.url, './copy-plugin.sh')
const portmapPath = `${defaultBinDir}/portmap`

interface CopyChange {
  from: string
  to: string
}

/**
 * Copies K3s' portmap plugin to where containerd looks when K3s runs without flannel. Pods with host ports need it, and Cilium does not
 * bring it.
 */
export const cniPortmap: Operation<Facts, World, { needed: boolean }, CopyChange> = {
  name: 'cni.portmap',
  reads: ['cni', 'cni-dirs'],
  diff(facts, target, { needed }) {
    const node = facts.nodes[target]
    return !needed || !node || node.cni.files[portmapPath]
      ? null
      : { from: `${node.k3s.cni.binDir}/portmap`, to: portmapPath }
  },
  predict: (facts, target, { to }) => withCniFile(facts, target, to, 0o755, null),
  fingerprint: ({ from, to }) => ({ from, to }),
  render: ({ from, to }) => ({ summary: `copy ${from} to ${to}` }),
  async apply(world, target, { from, to }) {
    await mustWrite(world.nodes.get(target), script('copy-plugin', copyScript, [from, to]), 60_000)
  },
  async verify(world, target, { to }) {
    if (!(await world.look(['cni'], [target])).nodes[target]?.cni.files[to])
      throw new FailedError(`${target} has no ${to}. Without that plugin, pods with host ports cannot start`, {
        host: target,
      })
  },
  undo: {
    how: 'remove the copied plugin',
    run: (world, target) => removeAll(world, target, [portmapPath, `${portmapPath}.new`]),
  },
}

/** The facts after a file is written among a node's CNI files. */
export function withCniFile(facts: Facts, target: string, path: string, mode: number, text: string | null): Facts {
  const file = { path, type: 'file' as const, sizeBytes: text?.length ?? 0, mode, text, sha256: null }
  return withNode(facts, target, ({ cni }) => ({ cni: { files: { ...cni.files, [path]: file } } }))
}
