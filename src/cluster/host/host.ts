import { z } from 'zod'
import { reportedIp } from '../../access/reported-ip.ts'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import { type About, clockOffsetMs, type Family } from '../../model/facts/family.ts'
import { parseSectionJson, type Sections } from '../../model/facts/sections.ts'
import { linesIn, pairsIn, unitStatesIn } from './lines.ts'
import { addressesSchema } from './network.ts'

const diskSchema = z.object({ path: z.string(), freeBytes: z.number(), totalBytes: z.number() })
export type Disk = z.infer<typeof diskSchema>

/** The free space below which the kubelet evicts pods, such as `5%`, by `nodefs` and `imagefs`. */
const limitsSchema = z.record(z.string(), z.string())
const evictionSchema = z.object({ hard: limitsSchema, soft: limitsSchema })
export type Eviction = z.infer<typeof evictionSchema>

/** The machine itself: disks, clock, names, programs and services. */
export const hostSchema = z.object({
  hostname: z.string(),
  kernel: z.string(),
  os: z.object({ id: z.string(), version: z.string() }),
  /** Changes at every boot. So a reboot can be told from a hang. */
  bootId: z.string(),
  /** The node's clock when it was read. Its offset from this machine's clock: see clockOffsetMs. */
  epochMs: z.number(),
  clockOffsetMs: z.number(),
  /** How long it takes to start a program. Absent if the node's `date` knows only seconds, and in facts of an older version. */
  startMs: z.number().exactOptional(),
  disks: z.array(diskSchema),
  /** The file system of /run. Absent in facts of an older version. */
  run: diskSchema.exactOptional(),
  /** From the kubelet's files. Absent: it has none, as before K3s 1.32, or facts of an older version. */
  eviction: evictionSchema.exactOptional(),
  /** The network interface with the inventory's address, or else that of the default route. Never flannel's or Cilium's. */
  uplink: z.object({ name: z.string(), mtu: z.number(), address: z.string() }).nullable(),
  /** The node's DNS servers. Absent: none, or facts of an older version. */
  nameServers: z.array(z.string()).exactOptional(),
  /** Whether these programs are on PATH, or come with K3s. */
  commands: z.record(z.string(), z.boolean()),
  /** The paths of programs that only K3s has, which a person's shell does not find. Absent if there are none. */
  bundled: z.record(z.string(), z.string()).exactOptional(),
  /** The active state of services that manage a firewall or the network. */
  services: z.record(z.string(), z.string()),
  /** Only in facts of an older version. Nothing uses it. */
  resolves: z.record(z.string(), z.string().nullable()).exactOptional(),
})
type HostFacts = z.infer<typeof hostSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    host: HostFacts
  }
}

const mostNameServers = 8

function epochMs(sections: Sections, name: string): number {
  // Seconds and nanoseconds. Some versions of `date` leave out the nanoseconds.
  const [, seconds, nanoseconds] = /^(\d{10})(\d{9})?/.exec(sections.text(name)) ?? []
  if (seconds === undefined) throw new FailedError(`${name}: expected the time in seconds and nanoseconds`)
  return Number(seconds) * 1000 + Math.round(Number(nanoseconds ?? 0) / 1e6)
}

/** The offset of the node's clock. Every answer of a node has it, whatever was read. */
export const clockOffsetIn = (sections: Sections, about: About): number =>
  clockOffsetMs({ beginMs: epochMs(sections, 'begin'), endMs: epochMs(sections, 'end') }, about)

/** The middle one of the gaps between times in nanoseconds. */
function startCost(text: string): Pick<HostFacts, 'startMs'> {
  const timesMs = linesIn(text).flatMap((line) => (/^\d{19}$/.test(line) ? Number(line) / 1e6 : []))
  const gaps = timesMs.slice(1).map((ms, at) => Math.max(0, Math.round(ms - (timesMs[at] ?? ms))))
  const startMs = gaps.toSorted((a, b) => a - b)[Math.floor(gaps.length / 2)]
  return startMs === undefined ? {} : { startMs }
}

function osRelease(text: string): HostFacts['os'] {
  const value = (key: string) => new RegExp(`^${key}=["']?([^"'\\n]*)`, 'm').exec(text)?.[1] ?? ''
  return { id: value('ID'), version: value('VERSION_ID') }
}

/** The output of `df -Pk`: file system, KiB, used, free, percentage, mount point. Paths on the same file system count once. */
function disks(text: string): HostFacts['disks'] {
  const found = linesIn(text).flatMap((line) => {
    const [, total, , free, path] = /^\S+ +(\d+) +(\d+) +(\d+) +\S+ +(\/.*)$/.exec(line) ?? []
    return path === undefined ? [] : [{ path, freeBytes: Number(free) * 1024, totalBytes: Number(total) * 1024 }]
  })
  return [...Map.groupBy(found, ({ path }) => path).values()].flatMap((same) => same.slice(0, 1))
}

/** The blocks `evictionHard` and `evictionSoft` of the kubelet's files. A later file wins. */
function eviction(text: string): Pick<HostFacts, 'eviction'> {
  const limits = (key: string) => {
    const blocks = text.split(/^(?=eviction)/m).filter((block) => block.startsWith(key))
    const found = blocks.join('').matchAll(/(nodefs|imagefs)\.available["']?: {1,9}["']?([\w.%]{1,20})/g)
    return Object.fromEntries([...found].map(([, disk = '', limit = '']) => [disk, limit]))
  }
  return text === '' ? {} : { eviction: { hard: limits('evictionHard'), soft: limits('evictionSoft') } }
}

function uplink(sections: Sections, about: About): HostFacts['uplink'] {
  const links = addressesSchema
    .parse(parseSectionJson('host.addresses', sections.text('host.addresses')))
    .filter((link) => link.ifname !== 'lo' && !/^(flannel|cni|cilium|lxc|veth|docker|br-)/.test(link.ifname))
  const route = /^default .*?\bdev (\S+)/m.exec(sections.optional('host.default') ?? '')?.[1]
  const link =
    links.find((one) => one.addr_info.some((address) => address.local === about.address)) ??
    links.find((one) => one.ifname === route)
  const address =
    link?.addr_info.find((one) => one.local === about.address) ??
    link?.addr_info.find((one) => one.family === 'inet' && one.scope === 'global') ??
    link?.addr_info.find((one) => one.scope === 'global')
  const local = reportedIp(address?.local)
  return link && local ? { name: link.ifname, mtu: link.mtu, address: local } : null
}

export const hostFamily: Family<HostFacts> = {
  script: shellFile(import.meta.url, './read-host.sh'),
  parse(sections, about) {
    const bundled = pairsIn(sections.optional('host.bundled'))
    const [run] = disks(sections.optional('host.run') ?? '')
    const nameServers = linesIn(sections.optional('host.dns') ?? '').flatMap((line) => reportedIp(line) ?? [])
    return {
      hostname: sections.text('host.hostname').trim(),
      kernel: sections.text('host.kernel').trim(),
      os: osRelease(sections.optional('host.os') ?? ''),
      bootId: sections.text('host.boot').trim(),
      epochMs: epochMs(sections, 'end'),
      clockOffsetMs: clockOffsetIn(sections, about),
      ...startCost(sections.optional('host.starts') ?? ''),
      disks: disks(sections.text('host.disks')),
      ...(run && { run }),
      ...eviction(sections.optional('host.eviction') ?? ''),
      uplink: uplink(sections, about),
      ...(nameServers.length > 0 && { nameServers: [...new Set(nameServers)].slice(0, mostNameServers) }),
      commands: Object.fromEntries(
        pairsIn(sections.text('host.commands')).map(([key, value]) => [key, value === 'yes']),
      ),
      ...(bundled.length > 0 && { bundled: Object.fromEntries(bundled) }),
      services: unitStatesIn(sections.text('host.services')),
    }
  },
}
