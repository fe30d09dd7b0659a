/** Our own steps, by their ids. */

import { z } from 'zod'
import { backupSteps } from '../changes/backup/steps.ts'
import { flannelSteps } from '../changes/cleanup/flannel-steps.ts'
import { kubeRouterSteps } from '../changes/cleanup/kube-router-steps.ts'
import { loadBalancerSteps } from '../changes/load-balancer/steps.ts'
import { reconnectSteps } from '../changes/release/reconnect-steps.ts'
import { hostSteps } from '../cluster/host/needs.ts'
import { quietSteps } from '../cluster/pods/steps.ts'
import { policySteps } from '../cluster/policies/steps.ts'
import { idInRun } from '../engine/joined-runs.ts'
import type { PlannedStep } from '../engine/model.ts'
import { trafficAfterRollbackSteps } from '../evidence/diagnosis/traffic-after-rollback.ts'
import { verificationSteps } from '../evidence/diagnosis/verification.ts'
import { outageSteps } from '../evidence/outages/steps.ts'
import { isOfStage } from '../model/earlier-releases/stages.ts'
import type { Declaration, PlanningContext, RollbackBody, StepBody, StepTable, Wave } from '../model/steps/declare.ts'
import { isDone as areDone, type Change, type Gate, type Recording } from '../model/steps/step.ts'
import type { Traits } from '../model/steps/traits.ts'
import { flowSteps } from '../moves/flows/steps.ts'
import { handoverSteps } from '../moves/in-place/steps.ts'
import { admissionSteps } from '../moves/install/admission-steps.ts'
import { installSteps } from '../moves/install/steps.ts'
import { heldSteps } from '../moves/k3s-restart/held.ts'
import { rollingSteps } from '../moves/k3s-restart/rolling-steps.ts'
import { k3sSteps } from '../moves/k3s-restart/steps.ts'
import { podSteps } from '../moves/pod-restart/steps.ts'
import { toFlannelSteps } from '../moves/pod-restart/to-flannel-steps.ts'
import { waveSteps } from '../moves/pod-restart/wave-steps.ts'
import { commitChecks } from '../moves/preflight/commit-steps.ts'
import { formerServicesSteps } from '../moves/stages/earlier-releases/services-steps.ts'
import { kubeProxySteps } from '../moves/stages/kube-proxy-steps.ts'
import { nodesReachableSteps } from '../moves/stages/nodes-reachable.ts'
import { routingRepairSteps } from '../moves/stages/routing-repair.ts'
import { stageSteps } from '../moves/stages/steps.ts'
import { recoverySteps } from '../rollback/recovery/steps.ts'
import { stuckSteps } from '../rollback/recovery/stuck/steps.ts'
import { rollbackOnlySteps } from '../rollback/rounds/steps.ts'
import { originSteps } from '../rollback/take-over/steps.ts'
import { parseDefinition } from './definition.ts'
import { mistake, placeOf } from './place.ts'
import { ruleSteps } from './rule-steps.ts'

export const tables = [
  ruleSteps,
  flowSteps,
  outageSteps,
  backupSteps,
  hostSteps,
  quietSteps,
  podSteps,
  policySteps,
  installSteps,
  admissionSteps,
  k3sSteps,
  rollingSteps,
  heldSteps,
  reconnectSteps,
  waveSteps,
  handoverSteps,
  commitChecks,
  originSteps,
  rollbackOnlySteps,
  kubeRouterSteps,
  flannelSteps,
  verificationSteps,
  trafficAfterRollbackSteps,
  routingRepairSteps,
  formerServicesSteps,
  nodesReachableSteps,
  kubeProxySteps,
  loadBalancerSteps,
  stageSteps,
  toFlannelSteps,
  recoverySteps,
  stuckSteps,
] as const

const declarations = new Map(tables.flatMap((table: StepTable) => Object.entries(table)))

/** What a stage's steps have after its id: `-values`. */
const stageEndings = [...declarations.keys()].flatMap((id) => /^stage(-.+)/.exec(id)?.[1] ?? [])

/** Today's traits of a step of any plan: also of an earlier release, of a later run, or of a runbook that is not loaded. */
export function traitsOf(step: PlannedStep): Traits {
  if (step.operation?.startsWith('own.')) return {}
  const id = idInRun(step.stepId).replace(/-\d+$/, '')
  const ending = stageEndings.find((one) => id.endsWith(one))
  const isRenamed = !declarations.has(id) || (isOfStage(step) && id === `${idInRun(step.phaseId)}${ending}`)
  return Object(declarations.get(isRenamed ? `stage${ending}` : id))
}

type Merged<List> = List extends readonly [infer First, ...infer Rest] ? First & Merged<Rest> : unknown
type Declared = Merged<typeof tables>
type Id = keyof Declared

type BodyOf<One> = One extends { body(given: never): infer Body } | ((context: never) => infer Body) ? Body : One
type RollbackId = { [Name in Id]: BodyOf<Declared[Name]> extends RollbackBody ? Name : never }[Id]

/** Options may be left out when all have a default. */
type Options<Name extends Id> = Declared[Name] extends { options: infer Schema extends z.ZodType }
  ? object extends z.input<Schema>
    ? [options?: z.input<Schema>]
    : [options: z.input<Schema>]
  : []

/** It takes what it needs from the runbook's context. */
export type BuiltinStep = (context: PlanningContext) => Change | Gate | Recording

/** Mapped over the tables' own keys, so that an editor's "go to definition" leads from an id to its declaration. */
type ById = { readonly [Name in keyof Declared]: (...options: Options<Name>) => BuiltinStep }

/** `steps['stop-agents'](options)`, or `steps('stop-agents', options)`. A wrong option throws InputError. */
type Steps<Ids extends Id> = Pick<ById, Ids> & (<Name extends Ids>(id: Name, ...options: Options<Name>) => BuiltinStep)

type Caller = 'builtin' | 'onRollback'

function stepsFor<Ids extends Id>(caller: Caller): Steps<Ids> {
  const make = (id: string, options: unknown): BuiltinStep => named(caller, id, options)
  const byId = declarations.keys().map((id) => [id, (options: unknown) => make(id, options)])
  return Object.assign(make, Object.fromEntries(byId))
}

/** Our steps and checks. docs/reference/steps.md lists them. */
export const builtin: Steps<Exclude<Id, RollbackId>> = stepsFor('builtin')

/** Our steps that act only on rollback. A rollback goes from the bottom to the top, and runs each when it passes its place. */
export const onRollback: Steps<RollbackId> = stepsFor('onRollback')

function named(caller: Caller, id: string, given: unknown): BuiltinStep {
  const place = placeOf()
  const declaration = declarations.get(id)
  if (declaration === undefined)
    throw mistake(place, `there is no built-in step "${id}"`, 'Take an id from docs/steps.md')
  const schema: z.ZodType<{ wave?: Wave; stage?: { id: string } }> =
    'options' in declaration ? declaration.options : z.strictObject({})
  // A run that began with this option in its runbook file must still resume and roll back, and that file must not change.
  if (id === 'connectivity-kept' && 'ifOpened' in Object(given))
    return (context) => {
      if (context.begun) return named(caller, id, {})(context)
      throw mistake(
        place,
        `${id} has no option ifOpened: a forbidden connection that works always blocks`,
        'Remove the option',
      )
    }
  const options = parseDefinition(`${caller}('${id}')`, schema, given ?? {}, place)
  return (context) => {
    const body = bodyOf(declaration, context, options)
    const isRollback = body.kind === 'change' && body.operation.actsOnlyOnRollback === true
    const right = isRollback ? 'onRollback' : 'builtin'
    if (caller !== right)
      throw mistake(place, `${id} acts ${isRollback ? 'only on rollback' : 'in the run'}`, `Write ${right}('${id}')`)
    const own = options.stage ? id.replace(/^stage/, options.stage.id) : id
    return { ...body, id: options.wave ? `${own}-${options.wave.number}` : own }
  }
}

function bodyOf(declaration: Declaration, { inventory, facts, begun }: PlanningContext, options: object): StepBody {
  const context = { inventory, facts, ...(begun && { begun }) }
  if (typeof declaration === 'function') return declaration(context)
  // `named` has parsed the options with this declaration's schema.
  return 'options' in declaration ? declaration.body({ ...options, ...context } as never) : declaration
}

/** Whether a plan would find nothing to change for any of these steps. */
export const isDone = (context: PlanningContext, steps: readonly BuiltinStep[]): boolean =>
  areDone(
    context.facts,
    steps.map((step) => step(context)).filter((step) => step.kind === 'change'),
  )
