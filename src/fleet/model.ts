/** What the database knows of a fleet. Of a cluster it is a summary: the journal in its run folder is the truth. */
import { exitCodes, MigrateError } from '../index.ts'
import type { Hours } from './windows.ts'

/** In the order in which people want to see them. */
export const states = [
  'held',
  'rolling-back',
  'moving',
  'stopped',
  'trial',
  'moved',
  'rolled-back',
  'approved',
  'planned',
  'new',
] as const
export type State = (typeof states)[number]

/** Why a cluster is held, or was rolled back. */
export type Cause = 'blocked' | 'drift' | 'unreachable' | 'locked' | 'no-folder' | 'failed' | 'worse' | 'lost-node'

/** These speak against the plan, and count towards a stop of the fleet. */
export const isFailure = (cause: Cause | null): boolean => ['failed', 'worse', 'lost-node'].includes(cause ?? '')

/** `move` ends in the trial, if the wave stays there. `commit` goes on from it. */
export type Action = 'plan' | 'move' | 'commit' | 'verify' | 'rollback'

export interface PlanSummary {
  id: string
  /** Relative to the cluster's folder on its worker. */
  file: string
  group: string
  /** Equal for two plans of one cluster that make exactly the same changes. */
  changesDigest: string
  hasTrial: boolean
  /** Steps before which a run can wait with nothing down and no policy open. */
  rests: string[]
  warnings: string[]
}

export interface RunSummary {
  id: string
  checkpoint: string | null
  stands: string
  hasChanges: boolean
  changedAt: string | null
}

/** Times are by the database's clock. */
export interface Member {
  name: string
  /** As fleet.yaml names it. */
  inventory: string
  labels: Record<string, string>
  hours: Hours | null
  /** The worker that fleet.yaml names for it. */
  home: string | null
  state: State
  cause: Cause | null
  reason: string | null
  /** It has the cluster's folder. */
  worker: string | null
  plan: PlanSummary | null
  approval: { by: string; at: string } | null
  run: RunSummary | null
  wave: number | null
  /** The id of the one workflow that may work on the cluster. */
  job: string | null
  action: Action | null
  wantsRollback: boolean
  /** When it reached its trial or its end, and when it last passed a verification there. */
  arrivedMs: number | null
  verifiedMs: number | null
}

/** What a job found. Keys that it lacks stay as they are. */
export type Outcome = Partial<Pick<Member, 'state' | 'cause' | 'reason' | 'plan' | 'run'>> & { outline?: string[] }

export interface Settings {
  largestWave: number
  verifyForMs: number
  trialMs: number
  failuresPercent: number
  underWay: 'checkpoint' | 'rollback'
  reconnectForMs: number
  sharedFolders: boolean
}

export interface Control {
  name: string
  format: number
  settings: Settings
  /** `paused`: by a person. `stopped`: by itself. `idle`: no approved cluster is left. */
  state: 'idle' | 'running' | 'paused' | 'stopped'
  reason: string | null
  /** Each `run`, `resume` and `rollback` begins a new turn, and ends the rollout of the one before. */
  turn: number
  wave: number
  waveSize: number
  /** In this wave, since the last `resume`. */
  failures: number
  nowMs: number
}

export interface Worker {
  name: string
  /** Each process that has had this name, the present one last. */
  processes: { host: string; pid: number; id: string }[]
  /** null: it has ended on request. */
  seenMs: number | null
  /** The step that each of its clusters is in. */
  steps: Record<string, string>
  /** The worker that has taken over from it. */
  heir: string | null
  /** A person has said that it runs no longer, so its locks may be broken. */
  isDead: boolean
}

export const isUp = ({ seenMs, heir }: Worker, nowMs: number): boolean =>
  heir === null && seenMs !== null && nowMs - seenMs < 30_000

/** The id of the step after which a runbook can stay until its commit: docs/reference/library.md#runbooks */
export const trialStep = 'trial'

export const refusal = (message: string, next: string): MigrateError =>
  new MigrateError(message, exitCodes.input, { next })
