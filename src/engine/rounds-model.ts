import type { NodeRow } from './events.ts'
import type { Target } from './model.ts'
import type { RunState } from './state.ts'

export interface Action {
  stepId: string
  targets: readonly Target[]
  /** The nodes that it must do without. */
  down: readonly Target[]
  /** How long each of its waits may last. Absent: the step's own limit. */
  patienceMs?: number
  /** Only the step's next wave acts in this round. */
  isInWaves?: boolean
}

export interface Question {
  text: string
  /** How to accept this harm where nobody can be asked. Absent: the rollback then continues. */
  toAccept?: string
  /** What may show that the harm is unavoidable, and so end the need to accept it. */
  mayPass?: { what: string; withinMs: number }
}

export type Decision =
  | { kind: 'act'; title: string; actions: readonly Action[] }
  | ({ kind: 'ask' } & Question)
  | { kind: 'wait'; text: string }
  /** `left` null: the goal is reached. `changes`: what the last screen must name beside the table. */
  | { kind: 'end'; nodes: NodeRow[]; changes: string[]; left: Left | null }

interface Left {
  reason: string
  /** The words before the command that repeats the rollback. */
  next: string
  /** Another way on, as a sentence. */
  instead?: string
  isFailure: boolean
}

export interface Rounds {
  /** The ids of the steps that may act, in their order. */
  order: readonly string[]
  /** What can't wait for the first look. */
  urgent(down: readonly Target[]): Decision | null
  /** Looks and decides. It calls `reach` before it reads a node. `down`: those that did not answer when the rollback began. */
  next(state: () => RunState, reach: (node: Target) => Promise<void>, down: Down): Promise<Decision>
  tried(action: Action, beganMs: number, errors: ReadonlyMap<Target, unknown>): void
  agreed(question: string): void
}

/** Nodes that do not answer, with why. */
export type Down = ReadonlyMap<Target, string>
