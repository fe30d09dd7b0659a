import { z } from 'zod'
import { type ClusterState, clusterStates } from '../cluster/cilium/standing.ts'
import type { Step as EngineStep, StageFields } from '../engine/model.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import type { World } from '../model/steps/world.ts'
import { id, isFunction, parseDefinition, text } from './definition.ts'
import { placeOf } from './place.ts'

/** What a runbook knows when it lists its steps. */
export interface RunbookContext<Options = unknown> {
  /** Without the secrets in `cilium.values`. */
  readonly inventory: Inventory
  /** The cluster as it was read for the plan. Resume and rollback get the same facts. */
  readonly facts: Facts
  /** Checked by the runbook's schema, with its defaults. */
  readonly options: Options
}

/** A step or a check, a list of them, or a function that makes them from the context. */
export type Step<Options = unknown> =
  EngineStep<Facts, World> | readonly Step<Options>[] | ((context: RunbookContext<Options>) => Step<Options>)

export interface Phase<Options = unknown> {
  readonly id: string
  readonly title: string
  /** Only for the stages of the built-in runbooks. */
  readonly stage?: StageFields
  readonly steps: readonly Step<Options>[]
}

/** Steps under one heading of the plan. */
export const phase = <Options>(id: string, title: string, steps: readonly Step<Options>[]): Phase<Options> => ({
  id,
  title,
  steps,
})

export interface RunbookDefinition<Options> {
  /** In kebab-case. Plans and journals name the runbook by it. */
  readonly name: string
  readonly description: string
  /** Each key becomes an option of `preflight`, `plan` and `run`: `appUrl` is `--app-url`. The plan stores the values. */
  readonly options?: z.ZodObject & z.ZodType<Options>
  /** In any other state of the cluster, the plan has no change, and names the command that fits. Absent: every state. */
  readonly startsFrom?: readonly ClusterState[]
  /** Read from top to bottom, they are the run. Read from bottom to top, they are the rollback. */
  phases(context: RunbookContext<Options>): readonly Phase<NoInfer<Options>>[]
  /** True when nothing is left to do. The plan is then empty. */
  finished?(context: RunbookContext<Options>): boolean
  /** For incidents: nodes that may be unreachable or still changing. They are read again before each step. */
  unsettled?(context: Omit<RunbookContext, 'options'>): readonly string[]
}

/** A runbook never changes: each method returns a new one. */
export interface Runbook<Options = unknown> {
  readonly name: string
  readonly description: string
  /** Adds steps just before the step with this id, in its phase. If a guided run always asks at that step, they wait for the answer. */
  insertBefore(stepId: string, ...steps: Step<Options>[]): Runbook<Options>
  /** Adds steps after the step with this id and after those added there earlier, in its phase. */
  insertAfter(stepId: string, ...steps: Step<Options>[]): Runbook<Options>
  /** Puts steps in the place of the one with this id. Planning refuses it for a built-in step that can't be skipped. */
  replace(stepId: string, ...steps: Step<Options>[]): Runbook<Options>
  /** Leaves out the steps with these ids, one after the other. Refused as `replace` is. */
  remove(...stepIds: string[]): Runbook<Options>
  /** Adds options, for the steps that you insert. */
  withOptions<More>(options: z.ZodObject & z.ZodType<More>): Runbook<Options & More>
}

export interface Insertion {
  side: 'before' | 'after' | 'instead'
  stepId: string
  steps: Step
  place: string | undefined
}

/** What a Runbook has besides its public methods. */
export interface RunbookParts extends RunbookDefinition<unknown> {
  readonly options: z.ZodObject
  readonly insertions: readonly Insertion[]
  readonly place: string | undefined
}

/** Registered, so that a package of shared steps may bring its own copy of this library. */
const partsKey = Symbol.for('cni-migrate.runbook')

export const isRunbook = (value: unknown): value is Runbook => partsKey in Object(value)
export const partsOf = (runbook: Runbook): RunbookParts => Reflect.get(runbook, partsKey)

const optionsSchema = z.instanceof(z.ZodObject, { error: 'expected z.object({ … })' })
const definitionSchema = z.strictObject({
  name: id,
  description: text,
  options: optionsSchema.optional(),
  startsFrom: z.array(z.enum(clusterStates)).min(1).optional(),
  phases: isFunction,
  finished: isFunction.optional(),
  unsettled: isFunction.optional(),
})

/** @throws InputError with the file, line and key of a mistake */
export function defineRunbook<Options = object>(definition: RunbookDefinition<Options>): Runbook<Options> {
  const place = placeOf()
  const { options = z.object({}) } = parseDefinition('defineRunbook', definitionSchema, definition, place)
  return runbookFrom({ ...(definition as RunbookDefinition<unknown>), options, insertions: [], place })
}

function runbookFrom<Options>(parts: RunbookParts): Runbook<Options> {
  const insert =
    (side: Insertion['side']) =>
    (stepId: string, ...steps: Step<Options>[]): Runbook<Options> => {
      const insertion = { side, stepId, steps: steps as Step, place: placeOf() }
      return runbookFrom({ ...parts, insertions: [...parts.insertions, insertion] })
    }
  const runbook: Runbook<Options> = {
    name: parts.name,
    description: parts.description,
    insertBefore: insert('before'),
    insertAfter: insert('after'),
    replace: insert('instead'),
    remove: (...stepIds) => stepIds.reduce((rest, stepId) => rest.replace(stepId), runbook),
    withOptions(more) {
      const isNew = ({ shape }: z.ZodObject): boolean =>
        Object.keys(shape).every((key) => !(key in parts.options.shape))
      const schema = optionsSchema.refine(isNew, `${parts.name} already has an option with one of these names`)
      const added = parseDefinition('withOptions', schema, more, placeOf())
      // With the refinements of both.
      const options = parts.options
        .safeExtend(added.shape)
        .check(...((added.def.checks ?? []) as z.core.$ZodCheck<object>[]))
      return runbookFrom({ ...parts, options })
    },
  }
  return Object.assign(runbook, { [partsKey]: parts })
}
