import { readFile } from '../../access/ssh/files.ts'
import { bytesOf } from '../../access/ssh/text.ts'
import { FailedError } from '../../base/errors.ts'
import { shownNow } from '../../cluster/k3s/flags.ts'
import type { Operation } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { shownDigest } from '../../model/facts/secrets.ts'
import { backupName } from '../../model/steps/backups.ts'
import { readNode, type World } from '../../model/steps/world.ts'

interface BackupChange {
  /** Path and sha256 of each file, as planned. */
  files: Record<string, string>
}

/** Copies every file and rule set of a node that later steps change or remove to the operator's machine. */
export const backupTaken: Operation<Facts, World, undefined, BackupChange> = {
  name: 'backup.taken',
  reads: ['k3s', 'cni'],
  diff(facts, target) {
    const node = facts.nodes[target]
    if (!node) return null
    const ofK3s = Object.entries(node.k3s.files).map(
      ([path, file]) => [path, shownNow(node.k3s, path) ?? file] as const,
    )
    const files = [...ofK3s, ...Object.entries(node.cni.files)].flatMap(([path, { sha256, text }]) =>
      text === null ? [] : [[path, shownDigest({ sha256, text })]],
    )
    return { files: Object.fromEntries(files) }
  },
  predict: (facts) => facts,
  // K3s and the CNI plugins rewrite their leases and caches all the time. Only a changed service file is drift.
  fingerprint: (change) =>
    Object.fromEntries(Object.entries(change.files).filter(([path]) => /^\/etc\/(?!cni\/)/.test(path))),
  render: (change) => ({
    summary: `copy ${Object.keys(change.files).length} files and all firewall rules to the run's folder`,
    notes: Object.keys(change.files).filter((path) => path.startsWith('/etc/')),
  }),
  async apply(world, target, change) {
    const node = world.nodes.get(target)
    for (const path of Object.keys(change.files)) {
      const file = await readFile(node, path)
      if (file) await world.backups.put(target, backupName(path), file.bytes)
    }
    const now = await readNode(world, ['netfilter', 'network', 'whole-rules'], target)
    const texts: Record<string, string> = {
      ...Object.fromEntries(
        Object.entries(now.netfilter.rulesets).map(([name, text]) => [`${name}.rules`, text ?? '']),
      ),
      'ipsets.save': now.netfilter.ipsets,
      'network.json': JSON.stringify(now.network, null, 2),
    }
    for (const [name, text] of Object.entries(texts)) await world.backups.put(target, name, bytesOf(text))
  },
  async verify(world, target, change) {
    for (const path of Object.keys(change.files).filter((one) => one.startsWith('/etc/')))
      if (!(await world.backups.get(target, backupName(path))))
        throw new FailedError(`no backup of ${path} was written`, { host: target })
  },
  undo: { notNeeded: "the copies stay in the run's folder" },
}
