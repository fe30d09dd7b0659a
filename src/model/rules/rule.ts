/** A rule says what an effect would harm on this cluster, or what it needs there. docs/extending.md#a-rule shows how to write one. */
import type { Effect, Finding } from '../../engine/model.ts'
import type { Facts, FamilyName } from '../facts/facts.ts'
import type { PlanningContext } from '../steps/declare.ts'
import type { Check } from '../steps/finding.ts'
import type { Heading } from './headings.ts'

/** A change in a plan or a journal. */
export interface RunChange {
  operation: string
  target: string
  change: unknown
}

/** What a rule knows of the run. Its `facts` are those of the plan. */
export interface Situation extends PlanningContext {
  /** Those that are still to come. */
  effects: ReadonlySet<Effect>
  /** Those of all steps of the run, on the way forward. */
  allEffects: ReadonlySet<Effect>
  /** All changes of the plan and of the journal. Empty in pre-flight. */
  changes: readonly RunChange[]
  /** Those of the journal. Empty until the run has changed something. */
  made: readonly RunChange[]
  /** Those that a rollback is about to undo, the newest first. Empty on the way forward. */
  undone: readonly RunChange[]
  /** A rollback or a recovery. The cluster may be broken, so each blocker can be accepted, unless its rule is `final`. */
  isIncident: boolean
  /** The run has finished, or stands at a checkpoint. */
  isAtRest: boolean
  isFinished: boolean
  /** It has the changes of later runs too. */
  isJoined: boolean
}

/** Changes of an example cluster, by path: test/rules/edit.ts. */
export type Edit = Readonly<Record<string, unknown>>

export interface Example {
  /** A cluster and a run on which no rule blocks: test/rules/scenes.ts. Default: before the move in place. */
  in?: string
  /** With these, the rule blocks or warns. */
  fires: Edit
  /** What the remedy means, on top of `fires`. `undo` takes `fires` back. */
  remedy: Edit | 'undo'
  /** Changes on top of `fires` with which there is nothing to say. */
  silent?: Edit
}

export interface Rule {
  /** The ids and titles of its findings. The first is the rule's own. */
  checks: readonly [Check, ...Check[]]
  /** The forms of the names that accept its harms, each with the text that follows "you accept that". */
  accepts?: Readonly<Record<string, string>>
  about: readonly Effect[]
  /** The step of pre-flight that shows it. Absent: it judges only a run that has begun. */
  step?: Heading
  reads: readonly FamilyName[] | ((run: Situation) => readonly FamilyName[])
  when?(run: Situation): boolean
  /** The run's own changes would set it off, or it judges what only a plan reads. So it ends with the first change. */
  onlyAtStart?: true
  /** What it finds makes the step impossible. */
  final?: true
  /** Pure. @param here the first of `checks` */
  find(now: Facts, run: Situation, here: Check): Finding | readonly Finding[]
  reason: string
  remedy: string
  /** A cluster that showed the harm, a public report, a place in the source of a tag, or the part of migrate that needs it. */
  restsOn: { seen?: string; report?: string; source?: string; own?: string }
  examples: readonly [Example, ...Example[]]
}
