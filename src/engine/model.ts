import type { z } from 'zod'
import type { Json } from './json.ts'
import type { Finding, Guard, NodeCommand, Outage, PlannedStep, Rendering, StageFields, UndoNote } from './plan.ts'

export type * from './plan.ts'

/**
 * What the engine works with: operations, steps, runbooks, plans. It knows operations only by these interfaces and
 * nothing of K3s, Cilium or SSH: `Facts` (what is true) and `World` (what can be acted on) are type parameters.
 * Within a run the engine only hands them on, so there they are any object.
 */

/** Where a change is made: a node by its name, or CLUSTER for what lives in the Kubernetes API. */
export type Target = string
export const CLUSTER: Target = 'cluster'

/** Step ids are parts of unit names on nodes, and a shell completes them. */
export const stepIdPattern = /^[a-z0-9]+(-[a-z0-9]+)*$/

/** A note whose key begins with this leaves the operator something to do. A finished run ends with these notes. */
export const toDo = 'to do '

/** What an operation gets while it applies, verifies or undoes a change. */
export interface TaskContext {
  runId: string
  /** Aborted at the second Ctrl-C and at the task's deadline. */
  signal: AbortSignal
  /** Aborted at the first Ctrl-C. Only a wait that changes nothing ends then. Absent: a change must follow every wait. */
  readonly stop?: AbortSignal | undefined
  /** Milliseconds until the deadline. */
  remainingMs(): number
  /** Shows one line under the running task ("2 of 3 are ready"). It replaces the line before. Progress moves the deadline: see patience.ts. */
  say(message: string, isProgress?: boolean): void
  /**
   * Records something the operator should know later, such as a guard that fired. In the journal when it resolves;
   * shown by `status` and the report. A `key` is recorded once in a run.
   */
  note(key: string, message: string): Promise<void>
  /** The task is part of a rollback. */
  readonly isRollback?: true
  /** Only in a rollback that goes on without some nodes: these nodes. Nothing may be sent to them. `CLUSTER` stands for the API. */
  readonly down?: readonly Target[]
  /** Only in a rollback that works in rounds: how long each wait may last. Progress extends it: patience.ts. */
  readonly patienceMs?: number
  /** Only there too. Looks at the cluster again, and throws unless the rollback would still begin this task on the target. */
  recheck?(target: Target): Promise<void>
  /**
   * Only on the way forward. Runs the rules about the step's effects again, unless they have just run. Call it before an effect
   * that follows a wait. @throws FindingsError
   */
  checkRules?(): Promise<void>
  /** The tasks that run at the same time. They all get the same object. Absent outside a step's own changes. */
  readonly wave?: RunningWave
}

export interface RunningWave {
  readonly targets: readonly Target[]
  /** No other wave of its step follows. */
  readonly isLast: boolean
}

/** Where a step stands between two waves. */
export interface WaveProgress {
  /** Never empty. */
  readonly left: readonly Target[]
  /** Those of `left` that an earlier attempt has changed in part. */
  readonly begun: readonly Target[]
  /** The wave that this process has just ended. */
  readonly last?: readonly Target[]
  readonly doneCount: number
  readonly isRollback: boolean
}

/** Cuts a step's targets into waves. Each is chosen when the one before it has ended. */
export interface Waves<Facts = object, World = object> {
  /** How many targets each wave would have by these facts, for the plan. Pure. */
  sizes(facts: Facts, targets: readonly Target[]): number[]
  /** How long `next` usually takes. */
  readonly betweenMs: number
  /**
   * Waits until a wave may begin, and gives its targets: at least one of those that are left.
   * @throws BlockedError when none may
   */
  next(world: World, progress: WaveProgress, task: TaskContext): Promise<readonly Target[]>
}

/**
 * Brings one aspect of a target to a wanted state and back. diff, predict, fingerprint and render are pure; apply,
 * verify and undo.run act. `Change` goes through plan and journal: it must be JSON, hold everything that undo needs (or
 * name its backup), and never hold a secret.
 */
export interface Operation<Facts, World, Wanted, Change> {
  readonly name: string
  /** Families of facts it looks at. They are read again just before each task. */
  readonly reads: readonly string[]
  /** null: no change needed. */
  diff(facts: Facts, target: Target, wanted: Wanted): Change | null
  /** The facts after the change, for planning later steps. */
  predict(facts: Facts, target: Target, change: Change): Facts
  /**
   * Two changes with equal fingerprints are the same. Leaves out what K3s renames by itself: chains, pods, counters.
   * null: every change is as planned, also one where none was planned. For objects that their owners create and delete at
   * any time.
   */
  fingerprint(change: Change): Json
  /** The fingerprint lists objects that may come right by themselves. A list that only lacks some of the plan's is no drift. */
  readonly mayShrink?: true
  render(change: Change): Rendering
  /**
   * Must be safe on a change that was half made, and while commands of an earlier attempt still run on the target: a
   * command continues when its connection is lost.
   */
  apply(world: World, target: Target, change: Change, task: TaskContext): Promise<void>
  /** Waits for the wanted state until the task's deadline. Throws when it is not reached. */
  verify(world: World, target: Target, change: Change, task: TaskContext): Promise<void>
  readonly undo: Undo<World, Change>
  /**
   * The paths, units and other names in a change that undo uses on a node as root. A journal that has others is refused
   * before anything is touched.
   */
  readonly undoUses?: z.ZodType
  /** `apply` does nothing. So nobody is asked about its step, and it may join a run that was planned without it. */
  readonly actsOnlyOnRollback?: true
  /**
   * For a change that leaves a program running on a node: replaces another release's with this one's. Each resume and rollback
   * does that first, wherever the change is in force. Safe to repeat.
   */
  readonly renewal?: {
    /** "the keeper" */
    readonly of: string
    /** @returns whether it replaced one */
    run(world: World, target: Target, change: Change): Promise<boolean>
  }
}

export type Undo<World, Change> =
  | {
      /** How it is undone, for the plan. */
      readonly how: string
      /** Must be safe on a change that was only half made, and when run twice. Verifies its own effect, or has `verify`. */
      run(world: World, target: Target, change: Change, task: TaskContext): Promise<void>
      /** Called once all changes of the step on this target are undone. A resumed step may have made several. */
      verify?(world: World, target: Target, change: Change, task: TaskContext): Promise<void>
    }
  /** Why nothing needs to be done: it is kept on purpose, or the undo of another step restores it. */
  | { readonly notNeeded: string }
  /** Why it can't be undone. */
  | { readonly impossible: string }

export function undoNote<World, Change>(undo: Undo<World, Change>): UndoNote {
  if ('how' in undo) return { how: undo.how }
  return 'notNeeded' in undo ? { notNeeded: undo.notNeeded } : { impossible: undo.impossible }
}

/**
 * An operation with its wanted state: what the engine sees. Made by `bind`. The engine does not know what a change is.
 * It keeps it as JSON, and gives an operation only changes that came from its own `diff`.
 */
export interface BoundOperation<Facts, World> extends Omit<Operation<Facts, World, never, unknown>, 'diff'> {
  /** null: no change needed. */
  diff(facts: Facts, target: Target): unknown
}

/** Ties an operation to its wanted state. `wanted` gets the facts as they are, or are predicted, at that step. */
export function bind<Facts, World, Wanted, Change>(
  operation: Operation<Facts, World, Wanted, Change>,
  wanted: (facts: Facts, target: Target) => Wanted,
): BoundOperation<Facts, World> {
  return { ...operation, diff: (facts, target) => operation.diff(facts, target, wanted(facts, target)) }
}

/** What steps can do to a cluster, by name. src/model/rules/effects.ts adds them. */
// biome-ignore lint/suspicious/noEmptyInterface: it is filled by declaration merging
export interface Effects {}
export type Effect = keyof Effects

/** Each node's commands, without repeats. */
export const commandsByNode = (commands: readonly NodeCommand[]): [node: string, commands: string[]][] =>
  [...Map.groupBy(commands, ({ node }) => node)].map(([node, own]) => [
    node,
    [...new Set(own.map(({ command }) => command))],
  ])

/** For a place that has room for only one line. */
export const commandsText = (commands: readonly NodeCommand[]): string =>
  commandsByNode(commands)
    .map(([node, own]) => `On ${node}: ${own.join('; ')}`)
    .join('. ')

/** A finding's `fix` with its commands. */
export const wholeFix = ({ fix, commands = [] }: Finding): string | undefined =>
  commands.length === 0 ? fix : `${fix}. ${commandsText(commands)}`

/** Whether a finding stops a run. Unknown counts as the worst it can be. */
export const isBlocking = ({ level, atWorst }: Finding): boolean =>
  level === 'blocks' || (level === 'unknown' && atWorst !== 'warns')

interface StepBase<Facts> {
  /** Unique in the runbook, kebab-case. The journal and `--to` use it. */
  readonly id: string
  /** A sentence: "Stop K3s on the servers, one after the other". */
  readonly title: string
  /** Why the step is needed, for the operator who is asked about it. */
  readonly why: string
  /** Whether the plan has this step, by the facts at the start of planning. Absent: always. */
  when?(initial: Facts): boolean
}

/** Changes something. */
export interface ChangeStep<Facts = object, World = object> extends StepBase<Facts> {
  readonly kind: 'change'
  readonly operation: BoundOperation<Facts, World>
  /** The rules about these are checked in pre-flight, and again just before the step. */
  readonly effects?: readonly Effect[]
  /** Of the undo of one of its changes. A rollback checks the rules about these. */
  undoEffects?(change: unknown): readonly Effect[]
  /** Resolved when planning, from the facts predicted for this step. */
  targets(facts: Facts): readonly Target[]
  readonly order: 'parallel' | 'serial'
  /** Takes the place of `order` in the run, or in the rollback if the step acts only there. */
  readonly waves?: Waves<Facts, World>
  /** What can go wrong, in a sentence. */
  readonly risk: string
  /** For each task: apply and verify together. */
  readonly timeoutMs: number
  /** How long one task usually takes, for the plan's estimate. Absent: seconds. */
  readonly takesMs?: number
  /**
   * `predict` of the steps before it does not cover what it reads. So after any change, a target that needs nothing now may need
   * something then: the plan lists it as unread.
   */
  readonly unpredictable?: true
  /** Why it is safe to skip. Absent: it can't be skipped. */
  readonly skippable?: string
  /** Id of a later step that overwrites what this one does. A run that goes on to that step without a stop or a question skips this one. */
  readonly supersededBy?: string
  readonly outage?: Outage
  /** How much stays up while it runs, as the plan shows it: "2 of 3". undefined: nothing to say. */
  availability?(facts: Facts, targets: readonly Target[]): string | undefined
  /** What is different for good, and concerns the cluster's users. The plan says it first. */
  afterwards?(facts: Facts): string
  /** What must wait while it runs, and for how long. Unlike an outage, it loses nothing. */
  readonly delays?: string
  /** What is open to whom from this step on, until a later step says otherwise. */
  readonly exposure?: string
  /**
   * What a rollback costs once this step has begun, and did not cost before. The plan names it; the run asks about it, and then
   * makes its last check (RunContext.lastCheck).
   */
  readonly pointOfNoReturn?: string
  /** It makes a rollback slower too, so the last check comes before its first change. */
  readonly checksFirst?: true
  /**
   * Id of a later gate that checks again what this step has done. If the gate blocks, a resume first runs this step again where
   * something is left to do.
   */
  readonly checkedAgainBy?: string
  /**
   * For a change that holds something back, and is needed only while the run works. When the run stops by itself, it makes the
   * change that this returns, and a resume runs the step again. null: there is nothing to let go, or that would do harm.
   * @param open the later steps with a change in force, but for those of finished stages
   */
  whenStopped?(facts: Facts, open: readonly PlannedStep[]): unknown
  /** Absent: the step can't cut a target off. */
  guard?(facts: Facts, targets: readonly Target[]): Guard
  /** Absent: a rollback ends before this step while a node is down. */
  readonly undoWhileDown?: UndoWhileDown
}

/**
 * What a rollback does with a step while a node is down. That node must be safe when it returns, at any time and with nobody there.
 * - goes-on: undoes it wherever a target answers.
 * - all-or-none: undoes it if all of its targets answer, and else ends before it.
 * - waits: leaves it for later, and goes on to the steps before it.
 */
export type UndoWhileDown = 'goes-on' | 'all-or-none' | 'waits'

/** Checks something. While what blocks is in progress, it waits up to `timeoutMs`. */
export interface GateStep<Facts = object> extends StepBase<Facts> {
  readonly kind: 'gate'
  readonly reads: readonly string[]
  /** Absent: a target that does not answer is an error. `answering`: `check` judges it. */
  readonly targets?: 'answering'
  /**
   * @param records the facts that record steps have saved, by name
   * @param notes what tasks of this run have noted, by key
   */
  check(facts: Facts, records: Records<Facts>, notes: Readonly<Record<string, string>>): readonly Finding[]
  readonly timeoutMs: number
  /** Takes the place of the run's own `inProgress.find`. */
  inProgress?(facts: Facts, read: readonly string[]): string | undefined
  /** `timeoutMs` is a person's own: the gate waits that long for any blocker, and progress does not extend it. */
  readonly isLimitFixed?: true
  /** What to type next, when the run was asked to stop here. Absent: resume or rollback. */
  readonly nextCommand?: string
  /** The next step with effects relies on it. Until that step has begun, each command checks it again. */
  readonly isPrecondition?: true
  /** Also checked when planning: this is what `migrate preflight` shows. */
  readonly preflight?: boolean
}

/** Reads facts and saves them in the run's folder under a name, for later gates and the report. */
export interface RecordStep<Facts = object> extends StepBase<Facts> {
  readonly kind: 'record'
  readonly reads: readonly string[]
  readonly saveAs: string
}

export type Step<Facts = object, World = object> = ChangeStep<Facts, World> | GateStep<Facts> | RecordStep<Facts>

export interface Phase<Facts, World> {
  readonly id: string
  readonly title: string
  readonly stage?: StageFields
  readonly steps: readonly Step<Facts, World>[]
}

export interface Runbook<Facts, World, Params> {
  readonly name: string
  readonly description: string
  /** Checks parameters and fills in defaults. @throws InputError */
  parseParams(input: unknown): Params
  /** True when nothing is left to do. The plan is then empty. */
  finished(facts: Facts, params: Params): boolean
  /**
   * Targets that did not answer when these facts were read, or that are still changing. Where the plan has no change
   * for them, they are read again before each step. Absent: planning needs an answer from every target.
   */
  unsettled?(facts: Facts): readonly Target[]
  phases(params: Params, facts: Facts): readonly Phase<Facts, World>[]
}

/**
 * Targets to read facts of. `all`: one that does not answer is an error. `answering`: the facts say who did not answer.
 */
export type ReadTargets = readonly Target[] | 'all' | 'answering'

/** What the record steps of a run have saved, by name. */
export type Records<Facts = object> = Readonly<Record<string, Facts>>

export interface FactsReader<Facts> {
  /**
   * Reads these families of these targets. Everything else is taken from `previous`.
   * @param records what the result will be compared with, so that the same is looked at
   */
  read(
    families: readonly string[],
    targets: ReadTargets,
    previous: Facts | null,
    records?: Records<Facts>,
  ): Promise<Facts>
  /**
   * Why some of these families are missing from the facts, or null. Missing facts do not mean that nothing is there.
   */
  problem(facts: Facts, families: readonly string[]): string | null
}

export interface Clock {
  nowMs(): number
  sleep(ms: number, signal?: AbortSignal): Promise<void>
}
