/** The one line that a command prints while it follows the workers. */
import type { Tables } from './database.ts'
import { type Control, isUp } from './model.ts'
import { countsOf, iso, type StateCount, stateCountsOf, timeText } from './status.ts'
import { clustersText, countsText } from './text.ts'
import { verifiedUntilMs } from './waves.ts'
import { type Hours, untilOpenMs } from './windows.ts'

type Progress = Awaited<ReturnType<typeof readProgress>>
type Wait = { for: 'verification' | 'window'; untilMs: number }

/** In the order of waves.ts: those that have begun, the trial, its commit, the end, and the next wave. */
async function waitOf(tables: Tables, control: Control, byState: readonly StateCount[]): Promise<Wait | null> {
  const [stage] = (['moving', 'stopped', 'trial', 'moved'] as const).flatMap((state) =>
    byState.filter((one) => one.state === state),
  )
  if (control.state !== 'running' || stage?.state === 'moving') return null
  const untilMs = (stage && verifiedUntilMs(stage.state, stage.arrivedMs, control.settings)) ?? 0
  if (untilMs > control.nowMs) return { for: 'verification', untilMs }
  const kinds = await tables.rows<{ hours: Hours | null }>(
    `select distinct hours from fleet.clusters where state = $1 and (state = 'approved' or wave = $2)`,
    stage === undefined || stage.state === 'moved' ? 'approved' : stage.state,
    control.wave,
  )
  const closedMs = Math.min(...kinds.map(({ hours }) => untilOpenMs(hours, control.nowMs)))
  return Number.isFinite(closedMs) && closedMs > 0 ? { for: 'window', untilMs: control.nowMs + closedMs } : null
}

/** Cheap enough to ask every second. */
export async function readProgress(tables: Tables) {
  const control = await tables.control()
  const jobs = await tables.rows<{ worker: string; action: string; count: number }>(
    `select worker, case when "wantsRollback" then 'rollback' else action end as action, count(*)::int
     from fleet.clusters where job is not null or "wantsRollback" group by 1, 2`,
  )
  const sum = (list: typeof jobs): number => list.reduce((all, { count }) => all + count, 0)
  const countOf = (wanted: string): number => sum(jobs.filter(({ action }) => action === wanted))
  const { up = [], down = [] } = Object.groupBy(await tables.workers(), (one) =>
    isUp(one, control.nowMs) ? 'up' : 'down',
  )
  const byState = await stateCountsOf(tables, control.wave)
  return {
    state: control.state,
    wave: control.wave,
    /** Of the present wave. */
    counts: countsOf(byState),
    plans: countOf('plan'),
    /** Jobs but plans, and rollbacks that wait for one. */
    busy: sum(jobs) - countOf('plan'),
    rollbacks: countOf('rollback'),
    /** The step of each cluster that is in one. */
    steps: up.flatMap(({ steps }) => Object.entries(steps)),
    /** Workers that have jobs and are not up. */
    missing: down.map(({ name }) => name).filter((name) => jobs.some(({ worker }) => worker === name)),
    waits: await waitOf(tables, control, byState),
  }
}

export function progressText(progress: Progress, isPlanning: boolean): string {
  const { state, wave, counts, plans, busy, rollbacks, steps, missing, waits } = progress
  const absent = missing.length > 0 && `Waiting for ${missing.join(', ')}: see migrate fleet status`
  const line = (...parts: (string | false | null)[]): string => parts.filter(Boolean).join('. ')
  if (isPlanning) return line(`planning: ${clustersText(plans)} left`, absent)
  const inWave = countsText(counts)
  const running = inWave === '' ? 'before the next wave' : `wave ${wave}: ${inWave}`
  const resting =
    rollbacks === busy ? `rolling back: ${clustersText(busy)} left` : `${state}: ${clustersText(busy)} still under way`
  const words = { verification: 'Verifying until', window: 'Waiting for a maintenance window that opens' }
  return line(
    state === 'running' ? running : resting,
    // A canary is watched step by step. More would be noise.
    busy === 1 && steps.length === 1 && steps.flat().join(' is at '),
    waits && `${words[waits.for]} ${timeText(iso(waits.untilMs))}`,
    absent,
  )
}
