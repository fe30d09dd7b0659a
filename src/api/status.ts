import type { LockOwner } from '../engine/lock.ts'
import { nextCommands } from '../engine/next-commands.ts'
import type { RunSummary } from '../engine/run-store.ts'
import { hasNoChanges, type RunState } from '../engine/state.ts'
import { standing } from '../report/status-text.ts'

/** What `migrate status --json` prints. */
export interface Status {
  kind: 'status'
  cluster: string
  lock: LockOwner | null
  /** The newest first. */
  runs: RunStatus[]
}

interface RunStatus
  extends Pick<
    RunState,
    'planId' | 'startedAt' | 'changedAt' | 'checkpoints' | 'notes' | 'direction' | 'finished' | 'stopped'
  > {
  runId: string
  dir: string
  /** A change of this run is in force, or may be. */
  hasChanges: boolean
  /** `resume`, `rollback`, or `rollback --to` with a step or with `before-RUN`. */
  next: string[]
  /** Where the run stands, for people. */
  stands: string
}

export const statusOf = (cluster: string, runs: readonly RunSummary[], lock: LockOwner | null): Status => ({
  kind: 'status',
  cluster,
  lock,
  runs: runs.map(({ runId, dir, state }) => ({
    runId,
    dir,
    planId: state.planId,
    startedAt: state.startedAt,
    changedAt: state.changedAt,
    checkpoints: state.checkpoints,
    notes: state.notes,
    direction: state.direction,
    finished: state.finished,
    stopped: state.stopped,
    hasChanges: !hasNoChanges(state),
    next: nextCommands(state).map((command) => command.replace('migrate ', '')),
    stands: standing(state),
  })),
})
