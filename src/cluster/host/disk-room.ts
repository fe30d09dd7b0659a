/** How full a node's disk may get before its kubelet evicts pods, and whether the node is near that. Pure. */
import type { Finding } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { about, onEachNode, orFine } from '../../model/steps/finding.ts'
import type { Disk, Eviction } from './host.ts'

const roomLeftCheck = about('room-left', 'no disk and no /run is filling up')

export const MiB = 1024 ** 2
export const inMiB = (bytes: number): string => `${Math.round(bytes / MiB)} MiB`

/** defaultKubeletConfig in K3s' pkg/daemons/agent/agent.go */
const ofK3s: Eviction = { hard: { nodefs: '5%', imagefs: '5%' }, soft: {} }

/** A flag replaces all limits of its kind. K3s publishes its arguments as JSON, which escapes `<`. */
function withFlags(eviction: Eviction, args: string): Eviction {
  const limitsIn = (text: string) =>
    [...text.matchAll(/(nodefs|imagefs)\.available(?:<|\\u003c)([\w.%]{1,20})/g)].map(([, disk, limit]) => [
      disk,
      limit,
    ])
  const flags = [...args.matchAll(/eviction-(hard|soft)=([^"]*)/g)]
  return {
    ...eviction,
    ...Object.fromEntries(flags.map(([, kind, text = '']) => [kind, Object.fromEntries(limitsIn(text))])),
  }
}

/** `5%`, `500Mi` or `2G`. The kubelet takes 100% for no limit. */
function bytesOf(limit: string, { totalBytes }: Disk): number {
  const [, number = '0', unit = '', binary] = /^(\d+(?:\.\d+)?)([%kKMGT]?)(i?)$/.exec(limit) ?? []
  if (unit === '%') return Number(number) >= 100 ? 0 : (totalBytes * Number(number)) / 100
  return Number(number) * (binary ? 1024 : 1000) ** ['', 'K', 'M', 'G', 'T'].indexOf(unit.toUpperCase())
}

/** With less free space, the kubelet evicts pods. Images and pods mostly share a disk, so the limits of both count. */
export function evictionBytes({ kube }: Facts, { name, host }: NodeFacts, disk: Disk): number {
  const args = kube.nodes.find((node) => node.name === name)?.annotations['k3s.io/node-args'] ?? ''
  const { hard, soft } = withFlags(host.eviction ?? ofK3s, args)
  return Math.max(0, ...[hard, soft].flatMap(Object.values).map((limit) => bytesOf(limit, disk)))
}

const marginBytes = 1024 * MiB
const leastFreeShareOfRun = 0.2

/** It only warns: the move may not be the cause, and nothing has failed yet. */
export function roomLeft(facts: Facts): Finding[] {
  const found = onEachNode(facts, 'host', roomLeftCheck, (host, here, node) => {
    const ofDisks = host.disks.flatMap((disk) => {
      const limitBytes = evictionBytes(facts, node, disk)
      if (disk.freeBytes >= limitBytes + marginBytes) return []
      return here.warns(
        `${disk.path} has ${inMiB(disk.freeBytes)} free${limitBytes > 0 ? `. Below ${inMiB(limitBytes)}, the kubelet evicts pods` : ''}`,
        'free some space. This removes unused images: k3s crictl rmi --prune',
      )
    })
    const { run } = host
    if (run === undefined || run.freeBytes >= run.totalBytes * leastFreeShareOfRun) return ofDisks
    return ofDisks.concat(
      here.warns(
        `/run has ${inMiB(run.freeBytes)} of ${inMiB(run.totalBytes)} free. When /run is full, no pod starts there`,
        'see what fills it: du -ax /run | sort -n | tail. Files named core.* under /run/cilium are crash dumps, and you can delete them',
      ),
    )
  })
  const isRunRead = Object.values(facts.nodes).every(({ host }) => host.run !== undefined)
  return orFine(
    found,
    roomLeftCheck,
    isRunRead ? 'the disks and /run have enough free space' : 'the disks have room; /run was not read',
  )
}
