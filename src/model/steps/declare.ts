/**
 * How our own steps are declared: in a table, under their id. A runbook names a step by that id too, so the id is its only
 * name.
 */

import { z } from 'zod'
import { bind, type Operation, type Plan } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../facts/facts.ts'
import type { Change, ChangeBody, GateBody, Preset, Recording } from './step.ts'
import type { Traits } from './traits.ts'
import type { World } from './world.ts'

export interface PlanningContext {
  inventory: Inventory
  /** As read for the plan. */
  facts: Facts
  /** The plan of the run that is being continued. Absent while a plan is made or checked. */
  begun?: Plan
  preset?: Preset
}

/** What these steps add to the context of their rules. */
export function presetIn(steps: readonly (object | undefined)[]): Pick<PlanningContext, 'preset'> {
  const preset = steps.map((step?: Pick<Change, 'preset'>) => step?.preset).find(Boolean)
  return preset ? { preset } : {}
}

export type StepBody = ChangeBody | GateBody | Omit<Recording, 'id'>

export interface WithOptions<Shape extends z.ZodRawShape, Body> extends Traits {
  options: z.ZodObject<Shape, z.core.$strict>
  body(given: PlanningContext & z.output<z.ZodObject<Shape>>): Body
}

export type Declaration =
  StepBody | ((context: PlanningContext) => StepBody) | { options: z.ZodType<object>; body(given: never): StepBody }

export type StepTable = Readonly<Record<string, Declaration>>

/** Options have a schema because Node runs a person's runbook without checking its types. */
export function withOptions<Shape extends z.ZodRawShape, Body extends StepBody>(
  shape: Shape,
  ...rest: [body: WithOptions<Shape, Body>['body']] | [traits: Traits, body: WithOptions<Shape, Body>['body']]
): WithOptions<Shape, Body> {
  const [traits, body] = rest.length === 1 ? [{}, ...rest] : rest
  return { ...traits, options: z.strictObject(shape), body }
}

/** Traits are read without a context, so they can't stand in what a function returns. */
export const withTraits = <Body extends StepBody>(
  traits: Traits,
  body: (context: PlanningContext) => Body,
): ((context: PlanningContext) => Body) => Object.assign((context: PlanningContext) => body(context), traits)

export type RollbackBody = ChangeBody & { operation: { actsOnlyOnRollback: true } }

/** A part of the rollback. It does nothing in the run, where it only marks its place. */
export const rollbackOnly = <Note>({
  title,
  operation,
  ...rest
}: Pick<
  ChangeBody,
  | 'title'
  | 'why'
  | 'targets'
  | 'order'
  | 'waves'
  | 'timeoutMs'
  | 'when'
  | 'undoWhileDown'
  | 'undoEffects'
  | keyof Traits
> & {
  operation: Operation<Facts, World, undefined, Note> & { actsOnlyOnRollback: true }
}): RollbackBody => ({
  ...rest,
  kind: 'change',
  title: `On rollback: ${title}`,
  operation: { ...bind(operation, () => undefined), actsOnlyOnRollback: true },
  risk: 'none: this step acts only in a rollback',
})

// Options that several steps have. docs/reference/steps.md shows the description of each option.

export const wave = z
  .strictObject({ number: z.int().min(1), nodes: z.array(z.string()).readonly() })
  .describe(
    "One of `waves(context)`. The step acts only on the nodes of this wave, and its id ends with the wave's number: `builtin.cordon({ wave })` is `cordon-2` for the second wave.",
  )
export type Wave = z.output<typeof wave>

export const policies = z
  .enum(['open', 'closed'])
  .default('open')
  .describe(
    'What happens to NetworkPolicies while some pods are on flannel and others on Cilium. `open`: no policy is enforced. `closed`: a pod that a policy selects reaches only pods on its own network.',
  )

export const besideFlannel = z
  .boolean()
  .default(true)
  .describe('Whether the pods still use flannel when Cilium starts. Set `false` if your runbook removes flannel first.')

export const nodeByNode = z
  .boolean()
  .default(false)
  .describe('Set `true` if the pods move one wave of nodes at a time, so that both networks have pods for a while.')

export const includeUnreachable = z
  .boolean()
  .default(false)
  .describe('Set `true` to run the step also on nodes that did not answer when the plan was made.')

/** The nodes that a step with these options is for. */
export const nodesFor =
  (given: { inventory: Inventory; wave?: Wave | undefined; includeUnreachable?: boolean }) =>
  (facts: Facts): string[] => {
    if (given.wave) return given.wave.nodes.filter((name) => facts.nodes[name] !== undefined)
    return given.includeUnreachable ? given.inventory.nodes.map(({ name }) => name) : Object.keys(facts.nodes)
  }
