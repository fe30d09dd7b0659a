/** The failing connections of two periods, workload by workload. Pure. */
import { z } from 'zod'
import type { Evidence } from '../evidence.ts'
import { connectionsOf, standingOf } from './failures.ts'
import { type Connection, connectionName, connectionSchema, joined } from './schema.ts'

export const workloadChangeSchema = z.object({
  name: z.string(),
  /** null: nobody tried it in that period. */
  before: connectionSchema.nullable(),
  now: connectionSchema.nullable(),
  change: z.enum(['new', 'remains', 'not-tried', 'gone']),
})
export type WorkloadChange = z.infer<typeof workloadChangeSchema>

const keyOf = (one: Connection) => `${connectionName(one)} ${one.by}`

/** A probe that works says nothing about what its client does, so each is compared with its own kind. */
export function compareWorkloads(before: Evidence, after: Evidence): WorkloadChange[] {
  const [was, is] = [connectionsOf(before), connectionsOf(after)]
  const finder = (all: readonly Connection[]) => {
    const byKey = Map.groupBy(all, keyOf)
    // What a policy forbids now still fails.
    return (one: Connection) =>
      joined((byKey.get(keyOf(one)) ?? []).map((own) => ({ ...own, policies: one.policies }))).find(
        ({ tried }) => tried > 0,
      ) ?? null
  }
  const [earlier, later] = [finder(was), finder(is)]
  const failed = was.filter((one) => standingOf(one) === 'fails')
  const ofBefore = failed.map((one): WorkloadChange => {
    const now = later(one)
    const change = now === null ? 'not-tried' : standingOf(now) === 'fails' ? 'remains' : 'gone'
    return { name: connectionName(one), before: one, now, change }
  })
  // The pairs of the probes have a verdict of their own.
  const known = new Set(failed.map(connectionName))
  const ofNow = is
    .filter((one) => one.by === 'client' && standingOf(one) === 'fails' && !known.has(connectionName(one)))
    .map((one): WorkloadChange => ({ name: connectionName(one), before: earlier(one), now: one, change: 'new' }))
  // The workloads' own connections come first, and stand for their probes.
  const byName = Map.groupBy([...ofNow, ...ofBefore], ({ name }) => name)
  return [...byName.values()].flatMap((alike) => alike.find(({ change }) => change === 'remains') ?? alike[0] ?? [])
}
