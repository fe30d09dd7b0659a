import { defined } from '../base/defined.ts'
import { InputError } from '../base/errors.ts'
import { digestOf, type Json } from './json.ts'
import {
  type ChangeStep,
  type Finding,
  type Phase,
  type Plan,
  type PlannedStep,
  type PlannedTask,
  type Runbook,
  type Step,
  stepIdPattern,
  type Target,
  undoNote,
} from './model.ts'

/** The parts of a plan that do not follow from its runbook, parameters and facts. */
type PlanMeta = Pick<Plan, 'id' | 'createdAt' | 'toolVersion' | 'cluster' | 'inventoryDigest' | 'source'>

/**
 * Goes through the runbook with `diff` and `predict`: each step is planned with the facts that the steps before it will
 * have produced. Pure, so it also works offline, from a facts file.
 * @param params as the operator gave them; the runbook checks them (InputError)
 */
export function plan<Facts extends object, World, Params>(
  runbook: Runbook<Facts, World, Params>,
  params: unknown,
  facts: Facts,
  meta: PlanMeta,
): Plan {
  const parsed = runbook.parseParams(params)
  const findings: Finding[] = []
  const steps: PlannedStep[] = []
  if (!runbook.finished(facts, parsed)) {
    const phases = runbook.phases(parsed, facts)
    stepsById(phases)
    const unsettled = runbook.unsettled?.(facts) ?? []
    let predicted = facts
    for (const phase of phases) {
      for (const step of phase.steps) {
        if (step.when !== undefined && !step.when(facts)) continue
        if (step.kind === 'gate' && step.preflight === true) findings.push(...step.check(facts, {}, {}))
        const isUnknown = step.kind === 'change' && step.unpredictable && steps.some(({ tasks }) => tasks.length > 0)
        const { planned, after } = planStep(phase, step, predicted, isUnknown ? step.targets(predicted) : unsettled)
        steps.push(planned)
        predicted = after
      }
    }
  }
  return {
    format: 1,
    id: meta.id,
    createdAt: meta.createdAt,
    toolVersion: meta.toolVersion,
    cluster: meta.cluster,
    runbook: runbook.name,
    ...(meta.source === undefined ? {} : { source: meta.source }),
    params: parsed as Json,
    inventoryDigest: meta.inventoryDigest,
    factsDigest: digestOf(facts),
    changesDigest: changesDigest(steps),
    findings,
    steps,
  }
}

/** One step of a plan, and the facts after it. */
export function planStep<Facts, World>(
  phase: Phase<Facts, World>,
  step: Step<Facts, World>,
  before: Facts,
  unsettled: readonly Target[],
): { planned: PlannedStep; after: Facts } {
  if (step.kind !== 'change') {
    const limit = step.kind === 'gate' ? { timeoutMs: step.timeoutMs } : {}
    return { planned: { ...describe(phase, step), ...limit }, after: before }
  }
  const { operation, order, risk, timeoutMs, skippable } = step
  const targets = step.targets(before)
  const tasks: PlannedTask[] = []
  const unread: Target[] = []
  let after = before
  for (const target of targets) {
    // Parallel tasks run at the same time, so none may depend on the result of another.
    const change = operation.diff(order === 'parallel' ? before : after, target)
    if (change === null) {
      if (unsettled.includes(target)) unread.push(target)
      continue
    }
    tasks.push({ target, change, fingerprint: operation.fingerprint(change), rendering: operation.render(change) })
    after = operation.predict(after, target, change)
  }
  const mayChange = [...tasks.map(({ target }) => target), ...unread]
  const planned = {
    ...describe(phase, step),
    operation: operation.name,
    order,
    risk,
    undo: undoNote(operation.undo),
    timeoutMs,
    ...defined({ skippable }),
    ...(mayChange.length === 0 ? {} : describeEffects(step, before, mayChange)),
    targets: [...targets],
    ...(unread.length === 0 ? {} : { unread }),
    tasks,
  }
  return { planned, after }
}

/** The facts after these changes. Those of a step that the runbook has lost are passed over. */
export const withChanges = <Facts, World>(
  initial: Facts,
  steps: ReadonlyMap<string, Step<Facts, World>>,
  changes: readonly { stepId: string; target: Target; change: unknown }[],
): Facts =>
  changes.reduce((facts, { stepId, target, change }) => {
    const step = steps.get(stepId)
    return step?.kind === 'change' ? step.operation.predict(facts, target, change) : facts
  }, initial)

/**
 * All steps of a runbook by id.
 * @throws InputError when two steps have the same id, or when an id can't be part of a unit name on a node
 */
export function stepsById<Facts, World>(phases: readonly Phase<Facts, World>[]): Map<string, Step<Facts, World>> {
  const steps = new Map<string, Step<Facts, World>>()
  for (const phase of phases) {
    for (const step of phase.steps) {
      if (!stepIdPattern.test(step.id)) {
        throw new InputError(`runbook: step id "${step.id}" in phase ${phase.id} is not kebab-case, such as stop-k3s`)
      }
      if (steps.has(step.id)) {
        throw new InputError(`runbook: two steps have the id "${step.id}", the second one in phase ${phase.id}`, {
          next: 'Give one of them another id. The journal and --to name steps by their ids',
        })
      }
      steps.set(step.id, step)
    }
  }
  return steps
}

function describe<Facts, World>({ id, title, stage }: Phase<Facts, World>, step: Step<Facts, World>): PlannedStep {
  return {
    phaseId: id,
    phaseTitle: title,
    ...(stage && { stage }),
    stepId: step.id,
    title: step.title,
    why: step.why,
    kind: step.kind,
    tasks: [],
  }
}

/** What the operator must know about a step that changes something. */
function describeEffects<Facts, World>(
  step: ChangeStep<Facts, World>,
  before: Facts,
  targets: readonly Target[],
): Partial<PlannedStep> {
  const { outage, delays, exposure, pointOfNoReturn, takesMs, order } = step
  const waves = step.waves?.sizes(before, targets)
  const turns = waves?.length ?? (order === 'serial' ? targets.length : 1)
  return defined({
    waves,
    outage: outage && { ...outage },
    membersUp: step.availability?.(before, targets),
    afterwards: step.afterwards?.(before),
    delays,
    exposure,
    pointOfNoReturn,
    guard: step.guard?.(before, targets),
    takesMs: takesMs === undefined ? undefined : takesMs * turns + (step.waves?.betweenMs ?? 0) * (turns - 1),
  })
}

function changesDigest(steps: readonly PlannedStep[]): string {
  return digestOf(
    steps.flatMap(({ stepId, tasks, unread = [] }) => [
      ...tasks.map(({ target, fingerprint }) => [stepId, target, fingerprint]),
      ...unread.map((target) => [stepId, target]),
    ]),
  )
}
