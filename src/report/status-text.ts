import { visible } from '../base/visible.ts'
import { checkpointName } from '../engine/checkpoint-name.ts'
import type { LockOwner } from '../engine/lock.ts'
import { toDo } from '../engine/model.ts'
import { lastInForce, nextCommands, reachableCheckpoints, rollbackTowards } from '../engine/next-commands.ts'
import type { RunSummary } from '../engine/run-store.ts'
import { notUndone, type RunState } from '../engine/state.ts'
import { isRollbackNote } from '../model/steps/on-rollback.ts'
import { beforeSwitch, restsInTrial, restsSwitchedBack } from '../moves/checkpoints.ts'
import { afterSwitchBack, afterTrial, switchedBack, trialFinding } from '../moves/in-place/trial.ts'
import { stageOrder } from '../moves/stages/stages.ts'
import { counted, indentedTable, paragraph, spaced } from './table.ts'

/** The state of a run in a few words. */
export function standing(state: RunState): string {
  if (state.finished === 'done') return 'finished'
  if (state.finished === 'rolled-back') return 'rolled back'
  if (state.isTakenOver) return 'taken over by another run'
  if (restsInTrial(state)) return `in the trial: ${trialFinding.detail}`
  if (restsSwitchedBack(state)) return `unfinished: switched back, so ${switchedBack}`
  const inDoubt = [...state.steps.values()].flatMap(({ tasks }) =>
    [...tasks.values()].filter(({ status }) => status === 'in-doubt' || status === 'undo-in-doubt'),
  )
  const doubt =
    inDoubt.length === 0
      ? ''
      : `, ${counted(inDoubt.length, 'task')} with unknown result (migrate resume first checks what was done)`
  const why = state.stopped === null ? '' : `: ${state.stopped.replaceAll('\n', ' ')}`
  return `${state.direction === 'rollback' ? 'being rolled back' : 'unfinished'}${doubt}${why}`
}

export interface HeldLock {
  owner: LockOwner
  /** Whether its process may still run. */
  mayBeAlive: boolean
}

/** Where people go back to. The last step of a stage has the stage's id. */
const isMain = (stepId: string): boolean =>
  stepId === beforeSwitch.stepId || stepId === 'move' || stageOrder.some(({ id }) => id === stepId)

/** A step that changed nothing leads back to the same place as the one before it. A run has dozens of them. */
const rollbackCheckpoints = (state: RunState): string[] =>
  reachableCheckpoints(state).filter(
    (stepId) =>
      isMain(stepId) ||
      [...(state.steps.get(stepId)?.tasks.values() ?? [])]
        .flatMap(notUndone)
        .some(({ change }) => !isRollbackNote(change)),
  )

/** Of a step that people know from the plan's list. */
const lastCheckpoint = ({ checkpoints, steps }: RunState): string | undefined =>
  checkpoints.findLast(
    (stepId) =>
      ![...(steps.get(stepId)?.tasks.values() ?? [])].some(({ intents }) => isRollbackNote(intents[0]?.change)),
  )

/**
 * All runs of a cluster, newest first, the checkpoints for a rollback, and who holds the lock.
 * @param options.isRollbackShown the table of an unfinished rollback follows. What the last rollback has seen is out of date beside it
 */
export function statusText(
  cluster: string,
  runs: readonly RunSummary[],
  lock: HeldLock | null,
  width: number,
  { isRollbackShown = false, verbose = false }: { isRollbackShown?: boolean; verbose?: boolean } = {},
): string {
  const none = paragraph(
    `${visible(cluster)} has no run on this machine. If a move was started from another machine, migrate resume or migrate rollback finds it, and asks before it changes anything. To see what a run would do: migrate plan`,
    width,
  )
  const newest = isRollbackShown ? undefined : lastInForce(runs)
  const shown = isRollbackShown ? runs.map((run) => ({ ...run, state: { ...run.state, stopped: null } })) : runs
  const parts = [
    ...(runs.length === 0 ? [none] : shown.map((run) => runLines(run, width))),
    ...(newest === undefined ? [] : [checkpointLines(newest, width, verbose), noteLines(newest, width)]),
    lock === null ? [] : lockLines(lock, runs, width),
  ]
  return `${spaced(parts).join('\n')}\n`
}

/** `2026-11-21 22:00:00 UTC` */
export const timeText = (iso: string): string => iso.replace(/^(.{10})T(.{8})(\.\d+)?Z$/, '$1 $2 UTC')

function choicesOf(state: RunState): readonly string[] {
  if (state.next.length === 0) return []
  if (state.direction === 'rollback') return [rollbackTowards(state.rollbackTo)]
  if (restsInTrial(state)) return afterTrial
  return restsSwitchedBack(state) ? afterSwitchBack : nextCommands(state)
}

function runLines({ runId, state }: RunSummary, width: number): string[] {
  const rows = [
    ['state', visible(standing(state))],
    ['last checkpoint', visible(checkpointName(lastCheckpoint(state) ?? 'none'))],
    ['you can', choicesOf(state).map(visible).join('\n')],
  ].filter(([, text]) => text !== '')
  const started = state.startedAt === null ? '' : `, started ${timeText(state.startedAt)}`
  return [visible(`Run ${runId}${started}`), ...indentedTable(rows, width)]
}

function checkpointLines({ runId, state }: RunSummary, width: number, verbose: boolean): string[] {
  const all = rollbackCheckpoints(state)
  const listed = verbose ? all : all.filter(isMain)
  const more = listed.length < all.length ? paragraph('To list all checkpoints: migrate status --verbose', width) : []
  if (listed.length === 0) return more
  return [
    ...paragraph(
      `Checkpoints of run ${visible(runId)}. To roll back to one of them: migrate rollback --to STEP`,
      width,
    ),
    ...paragraph(listed.map(checkpointName).map(visible).join(', '), width, '  '),
    ...more,
  ]
}

function noteLines({ runId, state }: RunSummary, width: number): string[] {
  const notes = state.notes.flatMap(({ time, message }) =>
    paragraph(visible(`${timeText(time)} ${message}`), width, '  ', '    '),
  )
  return notes.length === 0 ? [] : [`Notes of run ${visible(runId)}:`, ...notes]
}

function lockLines({ owner, mayBeAlive }: HeldLock, runs: readonly RunSummary[], width: number): string[] {
  const { user, host, pid, since, runId, nonce } = owner
  const text = `Locked by ${user}@${host} (process ${pid}) since ${timeText(since)} for run ${runId} (nonce ${nonce})`
  const isKept = runs.some((run) => run.runId === runId && run.state.next.includes('resume'))
  const ended = `. That process has ended${isKept ? '. An unfinished run keeps its lock. The lock does not block migrate resume or migrate rollback' : ''}`
  return paragraph(visible(`${text}${mayBeAlive ? '' : ended}`), width, '', '  ')
}

/**
 * What a finished run or a rollback leaves the operator to do. A rollback has taken the reason for the run's own notes away.
 * @param rollbackSinceMs when the rollback began, if one has just ended
 */
export function toDoText(
  { notes, finished }: Pick<RunState, 'notes' | 'finished'>,
  width: number,
  rollbackSinceMs = Number.POSITIVE_INFINITY,
): string {
  const open = notes.filter(
    ({ key, time }) => key.startsWith(toDo) && (finished === 'done' || Date.parse(time) >= rollbackSinceMs),
  )
  const lines = open.flatMap(({ message }) => paragraph(visible(message), width, '  ', '    '))
  return open.length === 0 ? '' : `Left for you to do:\n${lines.join('\n')}\n`
}
