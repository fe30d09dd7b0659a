import { visible } from '../base/visible.ts'
import type { LockOwner } from '../engine/lock.ts'
import { toDo } from '../engine/model.ts'
import type { RunSummary } from '../engine/run-store.ts'
import { notUndone, type RunState } from '../engine/state.ts'
import { reachableCheckpoints, toRollBack, waysOn } from '../engine/ways-on.ts'
import { paragraph, table, wrap } from './table.ts'

/** The state of a run in a few words. */
export function standing(state: RunState): string {
  if (state.finished === 'done') return 'finished'
  if (state.finished === 'rolled-back') return 'rolled back'
  const inDoubt = [...state.steps.values()].flatMap(({ tasks }) =>
    [...tasks.values()].filter(({ status }) => status === 'in-doubt' || status === 'undo-in-doubt'),
  )
  const doubt =
    inDoubt.length === 0
      ? ''
      : `, ${inDoubt.length} ${inDoubt.length === 1 ? 'task' : 'tasks'} with unknown result (migrate resume checks first)`
  const why = state.stopped === null ? '' : `: ${state.stopped}`
  return `${state.direction === 'rollback' ? 'being rolled back' : 'unfinished'}${doubt}${why}`
}

export interface HeldLock {
  owner: LockOwner
  /** Whether its process may still run. */
  mayBeAlive: boolean
}

/** A step that changed nothing leads back to the same place as the one before it. A run has dozens of them. */
const placesToGoBackTo = (state: RunState): string[] =>
  reachableCheckpoints(state).filter((stepId) =>
    [...(state.steps.get(stepId)?.tasks.values() ?? [])].some((task) => notUndone(task).length > 0),
  )

/** All runs of a cluster, newest first, the checkpoints for a rollback, and who holds the lock. */
export function statusText(cluster: string, runs: readonly RunSummary[], lock: HeldLock | null, width: number): string {
  if (runs.length === 0) {
    const none = `${visible(cluster)} has no run yet. To see what a run would do: migrate plan`
    return `${[none, ...lockText(lock)].join('\n')}\n`
  }
  const rows = runs.map(({ runId, state }) => [
    visible(runId),
    visible(state.startedAt ?? ''),
    visible(standing(state)),
    visible(state.checkpoints.at(-1) ?? 'none'),
    waysOn(state).join(', ') || '-',
  ])
  const lines = table([['run', 'started', 'state', 'last checkpoint', 'what you can do'], ...rows], width)
  const newest = toRollBack(runs)
  const checkpoints = newest === undefined ? [] : placesToGoBackTo(newest.state)
  if (newest !== undefined && checkpoints.length > 0) {
    lines.push('', `Checkpoints of ${visible(newest.runId)}. To go back to one: migrate rollback --to STEP`)
    lines.push(...wrap(checkpoints.map(visible).join(', '), width - 2).map((line) => `  ${line}`))
  }
  if (newest !== undefined && newest.state.notes.length > 0) {
    lines.push('', `Notes of ${visible(newest.runId)}:`)
    lines.push(...newest.state.notes.map(({ time, message }) => `  ${visible(`${time} ${message}`)}`))
  }
  return `${[...lines, ...lockText(lock)].join('\n')}\n`
}

function lockText(lock: HeldLock | null): string[] {
  if (lock === null) return []
  const { user, host, pid, since, runId, nonce } = lock.owner
  const ended = lock.mayBeAlive ? '' : '. That process has ended'
  return [
    '',
    visible(`Locked by ${user}@${host} (process ${pid}) since ${since} for run ${runId} (nonce ${nonce})${ended}`),
  ]
}

/** What a finished run leaves the operator to do. Nothing after a rollback, which took the reason away. */
export function toDoText({ notes, finished }: Pick<RunState, 'notes' | 'finished'>, width: number): string {
  const open = finished === 'done' ? notes.filter(({ key }) => key.startsWith(toDo)) : []
  const lines = open.flatMap(({ message }) => paragraph(visible(message), width, '  ', '    '))
  return open.length === 0 ? '' : `Left for you to do:\n${lines.join('\n')}\n`
}
