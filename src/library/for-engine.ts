import { standingOf } from '../cluster/cilium/standing.ts'
import type * as engine from '../engine/model.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { inventoryWithoutSecrets } from '../model/facts/secrets.ts'
import { withAccepted } from '../model/steps/finding.ts'
import type { World } from '../model/steps/world.ts'
import { idAmong } from '../moves/stages/earlier-releases/former-ids.ts'
import { stageOrder } from '../moves/stages/stages.ts'
import { type Asking, isAsking } from './answers.ts'
import { builtin } from './builtin.ts'
import { seeManual } from './definition.ts'
import { parseOptions } from './options.ts'
import { calling, mistake } from './place.ts'
import { isPlace, places, withRules } from './rule-steps.ts'
import {
  type Insertion,
  type Phase,
  partsOf,
  type Runbook,
  type RunbookContext,
  type RunbookParts,
  type Step,
} from './runbook.ts'
import { startingFrom } from './start-states.ts'

export type EngineRunbook = engine.Runbook<Facts, World, unknown> & Pick<RunbookParts, 'startsFrom'>
type EngineStep = engine.Step<Facts, World>

/**
 * A runbook as the engine takes it. It never sees the secrets in `cilium.values`, so no plan can contain them.
 * @param begun the plan of a run. Never that of a plan file, which nobody has checked yet
 */
export function forEngine(runbook: Runbook, whole: Inventory, begun?: engine.Plan): EngineRunbook {
  const plain = fromAnyState(runbook, whole, begun)
  // A run keeps its steps, or it could not be rolled back.
  return begun === undefined && plain.startsFrom !== undefined ? startingFrom(plain, plain.startsFrom) : plain
}

/** The same, but it plans its changes wherever the cluster stands. */
export function fromAnyState(runbook: Runbook, whole: Inventory, begun?: engine.Plan): EngineRunbook {
  const parts = partsOf(runbook)
  const { name, description, unsettled, startsFrom } = parts
  const inventory = inventoryWithoutSecrets(whole)
  return {
    ...(startsFrom && { startsFrom }),
    name,
    description,
    parseParams: (input) => parseOptions(name, parts.options, input),
    finished: (facts, options) => calling(() => parts.finished?.({ inventory, facts, options }) === true),
    phases: (options, facts) => calling(() => phasesOf(parts, { inventory, facts, options, ...(begun && { begun }) })),
    ...(unsettled && { unsettled: (facts: Facts) => calling(() => unsettled({ inventory, facts })) }),
  }
}

/** The steps that were made with `step` and `check`. */
export const askingSteps = (runbook: EngineRunbook, options: unknown, facts: Facts): Asking[] =>
  runbook.phases(options, facts).flatMap(({ steps }) => steps.filter(isAsking))

/** A step with the line of the runbook that put it there. */
interface Listed {
  step: EngineStep
  place: string | undefined
  /** The id of the step that it was inserted after. */
  follows?: string
}

function phasesOf(parts: RunbookParts, context: RunbookContext): engine.Phase<Facts, World>[] {
  const written = parts.phases(context)
  const isPhase = (phase: unknown): boolean => {
    const { id, title, steps } = Object(phase)
    return typeof id === 'string' && typeof title === 'string' && Array.isArray(steps)
  }
  if (!Array.isArray(written as unknown) || !written.every(isPhase))
    throw mistake(parts.place, 'defineRunbook: phases: expected a list of phase(id, title, [steps])', seeManual)
  const isIncident = parts.unsettled !== undefined
  const phases = written[0]?.id === checks.id ? written : [checks, ...written]
  const lists = phases.map(({ steps }, at) =>
    listed([at === 0 && !isIncident ? places : [], steps], context, parts.place),
  )
  const past = new Set(hasMoved(parts, context) ? [...Object.keys(builtin), ...stageOrder.map(({ id }) => id)] : [])
  for (const insertion of parts.insertions) insert(lists, insertion, context, parts.name, past)
  const all = lists.flat().map(({ step }) => step)
  const judging = (one: Listed): Listed[] => {
    if (!isPlace(one.step)) return [{ ...one, step: accepting(one.step, context.inventory) }]
    const isLast = all.findLast((step) => isPlace(step) && step.id === one.step.id) === one.step
    const step = isLast ? withRules(one.step, all, context, isIncident) : null
    return step ? [{ ...one, step }] : []
  }
  const kept = lists.map((list) => list.flatMap(judging))
  refuseRepeated(kept.flat(), parts)
  return phases
    .map(({ id, title, stage }, at) => ({
      id,
      title,
      ...(stage && { stage }),
      steps: (kept[at] ?? []).map(({ step }) => step),
    }))
    .filter(({ id, steps }) => id !== checks.id || steps.length > 0)
}

const checks: Phase = { id: 'checks', title: 'Checks', steps: [] }

const accepting = (step: EngineStep, { accept }: Inventory): EngineStep =>
  step.kind === 'gate'
    ? { ...step, check: (...given) => step.check(...given).map((finding) => withAccepted(finding, accept)) }
    : step

function listed(step: Step, context: RunbookContext, place: string | undefined): Listed[] {
  if (typeof step === 'function') return listed(step(context), context, place)
  if (Array.isArray(step)) return step.flatMap((one) => listed(one, context, place))
  if (['change', 'gate', 'record'].includes(Object(step).kind))
    return [{ step: step as EngineStep, place: isAsking(step) ? (step.place ?? place) : place }]
  const found = typeof step === 'object' && step !== null ? 'another object' : String(step)
  throw mistake(place, `expected a step, but found ${found}`, 'Make each step with step({ … }) or check({ … })')
}

/** A runbook that moves a cluster also serves it afterwards, without the steps of the move and of the stages that are done. */
const hasMoved = ({ startsFrom = [] }: RunbookParts, { facts }: RunbookContext): boolean =>
  startsFrom.includes('flannel') && startsFrom.includes('cilium') && standingOf(facts).state === 'cilium'

/** @param past steps that may be missing. What was to stand beside them is left out with them */
function insert(
  lists: Listed[][],
  insertion: Insertion,
  context: RunbookContext,
  runbook: string,
  past: Set<string>,
): void {
  const { side, place } = insertion
  const ids = lists.flat().map(({ step }) => step.id)
  const stepId = idAmong(ids, insertion.stepId)
  const isAnchor = ({ step }: Listed): boolean => step.id === stepId
  const list = lists.find((one) => one.some(isAnchor))
  const anchor = list?.find(isAnchor)
  const added = listed(insertion.steps, context, place)
  if (anchor === undefined && past.has(stepId)) {
    for (const { step } of added) past.add(step.id)
    return
  }
  if (list === undefined || anchor === undefined) {
    const verb = side === 'instead' ? 'remove or replace' : `insert ${side}`
    throw mistake(place, `${runbook} has no step "${stepId}" to ${verb}`, `Name one of its steps: ${ids.join(', ')}`)
  }
  if (side === 'before') list.splice(list.indexOf(anchor), 0, ...added)
  else if (side === 'instead') {
    refuseNeeded(anchor.step, ids, place)
    list.splice(list.indexOf(anchor), 1, ...added.map((one) => ({ ...anchor, ...one })))
  } else {
    const last = list.findLastIndex((one) => isAnchor(one) || one.follows === stepId)
    list.splice(last + 1, 0, ...added.map((one) => ({ ...one, follows: stepId })))
  }
}

/** Steps that end what others begin. Without them, CronJobs would stay suspended, or probes would keep running. */
const ends: Readonly<Record<string, readonly string[]>> = {
  unquiet: ['quiet'],
  'switch-measured': ['measure'],
  measured: ['measure', 'measure-commit'],
}

const promises: Readonly<Record<EngineStep['kind'], string>> = {
  gate: 'a run must not skip a check',
  record: 'a run needs this record to compare the cluster before and after',
  change: 'the steps after it and the rollback rely on it',
}

/** Our steps are tested together. So a step is needed unless it says why an operator may skip it. */
function refuseNeeded(step: EngineStep, ids: readonly string[], place: string | undefined): void {
  const refusal = (why: string, next: string) => mistake(place, `${step.id} can't be removed or replaced: ${why}`, next)
  if (isAsking(step)) return
  if (step.kind !== 'change' || step.skippable === undefined)
    throw refusal(
      `${promises[step.kind]}. ${step.why}`,
      'Keep that step, and add your step with insertBefore or insertAfter',
    )
  const begun = ends[step.id]?.find((id) => ids.includes(id))
  if (begun !== undefined) throw refusal(`it ends what ${begun} begins`, `Remove or replace ${begun} first`)
}

function refuseRepeated(steps: readonly Listed[], { name, place: defined }: RunbookParts): void {
  for (const [id, same] of Map.groupBy(steps, ({ step }) => step.id)) {
    if (same.length === 1) continue
    const place = same.findLast((one) => one.place !== defined)?.place ?? defined
    throw mistake(
      place,
      `${name} has two steps with the id "${id}"`,
      'Give your step another id. Each id must be unique, because the journal names steps by their ids',
    )
  }
}
