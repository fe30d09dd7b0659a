import { basename } from 'node:path'
import { z } from 'zod'
import { FailedError } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Family, Part } from '../../model/facts/family.ts'
import { pathSchema } from '../../model/facts/names.ts'
import type { Sections } from '../../model/facts/sections.ts'
import { membersSchema, parseMembers } from './members.ts'

/** A server's datastore: its etcd member, from its metrics and files, or SQLite. null on agents. */
export const etcdSchema = z
  .object({
    /** Whether K3s uses embedded etcd: server/db/etcd/member/wal exists. */
    initialized: z.boolean(),
    memberName: z.string().nullable(),
    /** This and the next four are null if the metrics do not answer, as when K3s is stopped. */
    hasLeader: z.boolean().nullable(),
    isLearner: z.boolean().nullable(),
    /** The number of members to which this one is connected. */
    activePeers: z.number().nullable(),
    walFsyncP99Ms: z.number().nullable(),
    /** The size of the database. A snapshot is not larger. Absent in facts of an older version. */
    dbSizeBytes: z.number().nullable().exactOptional(),
    /** null: K3s did not list them, as without a leader. Absent in facts of an older version. */
    members: membersSchema.nullable().exactOptional(),
    /** Of SQLite's database and its log. Absent where there is none, and in facts of an older version. */
    sqliteSizeBytes: z.number().exactOptional(),
    /** The folder that `etcd-snapshot-dir` names, if it exists. Otherwise `snapshots` are those in K3s' default folder. */
    snapshotFolder: z.string().exactOptional(),
    snapshots: z.array(z.object({ name: z.string(), path: pathSchema, sizeBytes: z.number(), modifiedMs: z.number() })),
  })
  .nullable()
type EtcdFacts = z.infer<typeof etcdSchema>

declare module '../../model/facts/facts.ts' {
  interface NodeFacts {
    etcd: EtcdFacts
  }
}

function samples(metrics: string) {
  return metrics.split('\n').flatMap((line) => {
    const [, name, labels, value] = /^([a-z_]+)(?:\{(.*)\})? (\S+)$/.exec(line) ?? []
    return name === undefined ? [] : [{ name, labels: labels ?? '', value: Number(value) }]
  })
}

/** A quantile from a Prometheus histogram, as histogram_quantile computes it: linear within a bucket. */
function quantileMs(all: ReturnType<typeof samples>, histogram: string, share: number): number | null {
  const buckets = all
    .filter((one) => one.name === `${histogram}_bucket`)
    .map((one) => ({ le: Number(/le="([^"]*)"/.exec(one.labels)?.[1]?.replace('+Inf', 'Infinity')), count: one.value }))
    .sort((a, b) => a.le - b.le)
  const total = buckets.at(-1)?.count ?? 0
  if (total === 0) return null
  const at = buckets.findIndex((bucket) => bucket.count >= total * share)
  const [below, here] = [buckets[at - 1] ?? { le: 0, count: 0 }, buckets[at]]
  if (!here || here.le === Number.POSITIVE_INFINITY) return below.le * 1000
  const inside = (total * share - below.count) / (here.count - below.count)
  return (below.le + (here.le - below.le) * inside) * 1000
}

function health(sections: Sections) {
  const all = samples(sections.optional('etcd.metrics') ?? '')
  const flag = (name: string): boolean | null => {
    const found = all.find((one) => one.name === name)
    return found ? found.value === 1 : null
  }
  const hasLeader = flag('etcd_server_has_leader')
  const peers = all.filter((one) => one.name === 'etcd_network_active_peers' && one.value >= 1)
  const remotes = new Set(peers.map((one) => /Remote="([^"]*)"/.exec(one.labels)?.[1]))
  return {
    hasLeader,
    isLearner: flag('etcd_server_is_learner'),
    // A member that never had a peer does not list this metric.
    activePeers: hasLeader === null ? null : remotes.size,
    walFsyncP99Ms: quantileMs(all, 'etcd_disk_wal_fsync_duration_seconds', 0.99),
    dbSizeBytes: all.find((one) => one.name === 'etcd_mvcc_db_total_size_in_bytes')?.value ?? null,
    members: parseMembers(sections.optional('etcd.members') ?? ''),
  }
}

function snapshotOf(line: string) {
  const [, sizeBytes, seconds, path] = /^(\d+) (\d+) (\/.*\/[^/]+)$/.exec(line) ?? []
  if (path === undefined)
    throw new FailedError(`etcd.snapshots: expected size, time and path, got ${line.slice(0, 80)}`)
  return { name: basename(path), path, sizeBytes: Number(sizeBytes), modifiedMs: Number(seconds) * 1000 }
}

export const etcdFamily: Family<EtcdFacts> = {
  script: shellFile(import.meta.url, './read-etcd.sh'),
  parse(sections) {
    if (sections.text('etcd.role') !== 'server') return null
    const sqliteSizes = sections.optional('etcd.sqlite')?.match(/^\d+$/gm)
    const snapshotFolder = sections.optional('etcd.folder')
    return {
      initialized: sections.get('etcd.wal')?.code === 0,
      memberName: sections.optional('etcd.name')?.trim() || null,
      ...health(sections),
      ...(sqliteSizes && { sqliteSizeBytes: sqliteSizes.reduce((sum, size) => sum + Number(size), 0) }),
      ...(snapshotFolder && { snapshotFolder }),
      snapshots: sections.lines('etcd.snapshots').map(snapshotOf),
    }
  },
}

export const etcdHealthPart: Part<'etcd'> = {
  family: 'etcd',
  script: shellFile(import.meta.url, './read-etcd-health.sh'),
  update: (before, sections) => before && { ...before, ...health(sections) },
}
