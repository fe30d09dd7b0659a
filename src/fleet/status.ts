/** The fleet as `status --json` prints it. Text and page show nothing else. */
import type { Database, Tables } from './database.ts'
import { type Control, isUp, type Member, type State, states, type Worker } from './model.ts'
import { type Choice, chosen } from './orders.ts'
import { verifiedUntilMs } from './waves.ts'
import { hoursText, untilOpenMs } from './windows.ts'

const shown = ['name', 'inventory', 'labels', 'state', 'cause', 'reason', 'worker', 'wave', 'approval', 'run'] as const
type Shown = Pick<Member, (typeof shown)[number]>

export interface ClusterStatus extends Shown {
  group: string | null
  planId: string | null
  /** What it does, or waits for. */
  doing: string | null
}

export type Group = ReturnType<typeof groupsOf>[number]

export interface FleetStatus extends Pick<Control, 'state' | 'reason' | 'wave'> {
  kind: 'fleet-status'
  fleet: string
  at: string
  counts: Partial<Record<State, number>>
  workers: { name: string; host: string; isUp: boolean; seenAt: string | null; heir: string | null; jobs: number }[]
  /** The largest first. */
  groups: Group[]
  /** `plans`: the plan's id for each cluster that it was about. */
  decisions: { at: string; by: string; what: string; plans: Record<string, string | null> }[]
  clusters: ClusterStatus[]
}

export const iso = (ms: number): string => new Date(ms).toISOString()

/** Clusters that say the same, the most frequent text first. */
export const alike = (said: readonly (readonly [cluster: string, text: string])[]) =>
  [...Map.groupBy(said, ([, text]) => text)]
    .map(([text, pairs]) => ({ text, clusters: pairs.map(([name]) => name) }))
    .sort((a, b) => b.clusters.length - a.clusters.length)

function groupsOf(members: readonly Member[], outlines: ReadonlyMap<string, string[]>) {
  const sorted = [...Map.groupBy(members, ({ plan }) => plan?.group)]
    .flatMap(([id, own]) => (id === undefined ? [] : { id, own, outline: outlines.get(id) ?? [] }))
    .sort((a, b) => b.own.length - a.own.length)
  const usual = new Set(sorted[0]?.outline)
  return sorted.map(({ id, own, outline }) => ({
    id,
    clusters: own.map(({ name }) => name),
    /** How many of them wait for an approval. */
    unapproved: own.filter(({ state }) => state === 'planned').length,
    outline,
    /** Lines that it has and the largest group has not, and the reverse. */
    only: outline.filter((line) => !usual.has(line)),
    without: [...usual].filter((line) => !outline.includes(line)),
    warnings: alike(own.flatMap(({ name, plan }) => (plan?.warnings ?? []).map((text) => [name, text] as const))),
  }))
}

/** The clusters of a wave that are in one state, and when the last arrived there. */
export interface StateCount {
  state: State
  count: number
  arrivedMs: number | null
}

export const stateCountsOf = (tables: Tables, wave: number): Promise<StateCount[]> =>
  tables.rows(
    'select state, count(*)::int, max("arrivedMs") as "arrivedMs" from fleet.clusters where wave = $1 group by state',
    wave,
  )

function doing(
  member: Member,
  worker: Worker | undefined,
  control: Control,
  byState: readonly StateCount[],
): string | null {
  const { name, state, action, hours, wantsRollback, wave } = member
  if (action !== null && (worker === undefined || !isUp(worker, control.nowMs))) return `waits for ${member.worker}`
  if (action !== null) return worker?.steps[name] === undefined ? action : `${action}: ${worker.steps[name]}`
  if (wantsRollback) return 'waits for its rollback'
  if (control.state !== 'running') return null
  const endMs = verifiedUntilMs(state, byState.find((one) => one.state === state)?.arrivedMs ?? null, control.settings)
  if (wave === control.wave && endMs !== null && control.nowMs < endMs) return `verifying until ${timeText(iso(endMs))}`
  const isClosed = ['approved', 'stopped', 'trial'].includes(state) && untilOpenMs(hours, control.nowMs) > 0
  return isClosed && hours !== null ? `waits for its maintenance window: ${hoursText(hours)}` : null
}

export const timeText = (time: string): string => `${time.slice(0, 19).replace('T', ' ')} UTC`

export const countsOf = (rows: readonly { state: State; count: number }[]): FleetStatus['counts'] =>
  Object.fromEntries(
    states.flatMap((state) => rows.filter((row) => row.state === state).map(({ count }) => [state, count])),
  )

export const countStates = (members: readonly { state: State }[]): FleetStatus['counts'] =>
  countsOf([...Map.groupBy(members, ({ state }) => state)].map(([state, own]) => ({ state, count: own.length })))

export const readStatus = (database: Database, choice: Choice): Promise<FleetStatus> =>
  database.transaction(async (tables) => {
    await tables.rows('set transaction isolation level repeatable read')
    const control = await tables.control()
    const members = await chosen(tables, choice)
    const workers = await tables.workers()
    const outlines = await tables.rows<{ id: string; outline: string[] }>('select * from fleet.groups')
    type Kept = Omit<FleetStatus['decisions'][number], 'at'> & { at: Date }
    const decisions = await tables.rows<Kept>('select at, by, what, plans from fleet.decisions order by id')
    const { state, reason, wave } = control
    const byState = await stateCountsOf(tables, wave)
    return {
      kind: 'fleet-status' as const,
      fleet: control.name,
      at: iso(control.nowMs),
      state,
      reason,
      wave,
      counts: countStates(members),
      workers: workers.map((one) => ({
        name: one.name,
        host: one.processes.at(-1)?.host ?? '',
        isUp: isUp(one, control.nowMs),
        heir: one.heir,
        seenAt: one.seenMs === null ? null : iso(one.seenMs),
        jobs: members.filter(({ worker, job }) => job !== null && worker === one.name).length,
      })),
      groups: groupsOf(members, new Map(outlines.map(({ id, outline }) => [id, outline]))),
      decisions: decisions.map((decision) => ({ ...decision, at: decision.at.toISOString() })),
      clusters: members.map((member) => {
        const { worker, plan } = member
        const own = workers.find((one) => one.name === worker)
        return {
          ...(Object.fromEntries(shown.map((key) => [key, member[key]])) as Shown),
          group: plan?.group ?? null,
          planId: plan?.id ?? null,
          doing: doing(member, own, control, byState),
        }
      }),
    }
  })
