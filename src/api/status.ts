import type { LockOwner } from '../engine/lock.ts'
import { nextCommands } from '../engine/next-commands.ts'
import type { RunSummary } from '../engine/run-store.ts'
import { hasNoChanges } from '../engine/state.ts'
import { standing } from '../report/status-text.ts'

/** What `migrate status --json` prints. */
export type Status = ReturnType<typeof statusOf>

export const statusOf = (cluster: string, runs: readonly RunSummary[], lock: LockOwner | null) => ({
  kind: 'status' as const,
  cluster,
  lock,
  /** The newest first. */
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
    /** A change of this run is in force, or may be. */
    hasChanges: !hasNoChanges(state),
    /** `resume`, `rollback`, or `rollback --to` with a step or with `before-RUN`. */
    next: nextCommands(state).map((command) => command.replace('migrate ', '')),
    /** Where the run stands, for people. */
    stands: standing(state),
  })),
})
