/** What holds for a step in every run. Plans don't store it, and src/library/builtin.ts finds it without the step's runbook. */
import type { PlannedStep, Target } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../facts/facts.ts'

/** Where a rollback in rounds undoes a step, in about the order of src/rollback/rounds/order.ts. */
export type UndoneIn =
  | 'ready'
  | 'guards' // its undo only ends a guard
  | 'measuring'
  | 'stages' // the way to flannel needs no undo of it, nor of the next two
  | 'stage-restarts'
  | 'host-ports'
  | 'addresses'
  | 'marks' // its undo puts back something by which another machine sees the move
  | 'trial-marks' // the same, and a Cilium that stays installed needs it
  | 'keeper'
  | 'flags'
  | 'restarts'
  | 'commit'
  | 'routes'
  | 'switch'
  | 'cordon'
  | 'trial-values'
  | 'agents'
  | 'leftovers'
  | 'servicelb'
  | 'release'
  | 'services'
  | 'cronjobs'
  | 'probes'
  | 'decision'
  | 'images' // they stay as long as Cilium does
  | 'rest'
  | 'traffic'

/** What a take-over sees of a move in place. */
export interface Seen {
  facts: Facts
  /** The nodes that keep their origin. */
  keepingOrigin: readonly string[]
  /** The nodes whose flags differ from their origin as the move would make them. */
  withEditedFlags: readonly string[]
}

export type Trace = (seen: Seen, target: Target) => boolean | undefined

export interface Traits {
  /** Absent: with the steps around it, as a user's own step. */
  undoneIn?: UndoneIn
  /** In its place, if the step is of a later run that the rollback takes along. */
  inLaterRun?: UndoneIn
  /** What its undo needs beyond the rest of its part. */
  undoNeeds?: 'api' | 'all-nodes'
  /** Whether the node still needs its undo, although the journal says that it was made. */
  remains?(node: NodeFacts): boolean | undefined
  /** Whether a take-over sees that it has begun. Absent: it is done if a later step has left a trace, and else in doubt. */
  trace?: Trace
  /** Whether it is still in force, if another machine has begun a rollback. Absent: it is, unless its undo leads back into the move. */
  traceInRollback?: Trace
  /** A take-over runs it `again` although it is done, or holds what it finds of it to be always `in-doubt`, or always `done`. */
  inTakeOver?: 'again' | 'in-doubt' | 'done'
}

export type TraitsOf = (step: PlannedStep) => Traits
