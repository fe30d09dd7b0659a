/**
 * What a rollback interrupts and leaves unprotected. It follows from the operations that are undone and from how far the run came.
 * Names of operations and ids of steps never change, so this also holds for plans of earlier releases.
 */

import type { Outage, Plan, PlannedStep, Target } from '../engine/model.ts'
import { isInForce, notUndone, type RunState } from '../engine/state.ts'
import { isRestart, restartsAgents } from '../rollback/rounds/goal.ts'
import { addedUp, usualStepMs } from './plan-summary.ts'

export interface RollbackEffects {
  outages: Pick<Outage, 'what' | 'expectedMs'>[]
  /** What a rollback to a checkpoint leaves interrupted when it ends. */
  lasting: string[]
  /** `from` null: it is so already. `to` null: also when the rollback has ended. */
  open: { what: string; from: string | null; to: string | null; lastsMs: number } | null
}

interface Undone extends PlannedStep {
  on: Target[]
}

interface Situation {
  plan: Plan
  state: RunState
  /** In the rollback's order. */
  undone: readonly Undone[]
}

/** Measured: docs/measurements.md#other-moves */
const measuredMs = {
  apiAway: 90_000,
  podAway: 20_000,
  noPodNetwork: 180_000,
  backToKubeProxy: 10_000,
  fromMaglev: 11_000,
}

export function rollbackEffects(
  plan: Plan,
  state: RunState,
  steps: readonly { stepId: string; intents: readonly { target: Target }[] }[],
): RollbackEffects {
  const undone = steps.flatMap(({ stepId, intents }) => {
    const planned = plan.steps.find((step) => step.stepId === stepId)
    return planned === undefined ? [] : [{ ...planned, on: [...new Set(intents.map(({ target }) => target))] }]
  })
  // Such a rollback is refused before it begins.
  if (undone.some(({ undo }) => undo !== undefined && 'impossible' in undo))
    return { outages: [], lasting: [], open: null }
  const now = { plan, state, undone }
  const asInRun = undone.filter(interruptsAgain).flatMap(({ outage }) => outage ?? [])
  const all = [...apiOutages(now), ...asInRun, ...podOutages(now), ...agentOutages(now)]
  return { outages: addedUp(all), lasting: lasting(now), open: openSpan(now) }
}

/** The undo of the switch, or of a person's step, interrupts what the step did. */
const interruptsAgain = ({ operation = '', undo }: PlannedStep): boolean =>
  operation === 'handover.switched' || (operation.startsWith('own.') && undo !== undefined && 'how' in undo)

const doing = <Step extends PlannedStep>(steps: readonly Step[], ...operations: string[]): Step[] =>
  steps.filter(({ operation = '' }) => operations.includes(operation))
const named = <Step extends PlannedStep>(steps: readonly Step[], id: string) =>
  steps.find(({ stepId }) => stepId === id)
const tasksOf = (state: RunState, { stepId }: PlannedStep) => [...(state.steps.get(stepId)?.tasks.values() ?? [])]

/**
 * Those of `steps` whose effect only `rollbackStep` takes back: they have acted since it was passed. That they count as undone
 * says nothing, because their own undo does nothing.
 */
function actedSince(state: RunState, rollbackStep: PlannedStep, steps: readonly PlannedStep[]): PlannedStep[] {
  const own = tasksOf(state, rollbackStep)
  const waiting = own.flatMap(notUndone).map(({ seq }) => seq)
  // A step that the run has gained gets into the journal only when the rollback begins.
  const since = rollbackStep.gained && (own.length === 0 || waiting.length > 0) ? -1 : Math.min(...waiting)
  return steps.filter((step) => tasksOf(state, step).some(({ intents }) => intents.some(({ seq }) => seq > since)))
}

function apiOutages({ plan, undone }: Situation): Outage[] {
  const stop = named(plan.steps, 'stop-servers')?.outage ?? {
    what: 'the Kubernetes API',
    expectedMs: measuredMs.apiAway,
  }
  const restarts = undone
    .filter(isRestart)
    .flatMap(({ stepId }) => named(plan.steps, stepId.replace(/-back$/, ''))?.outage ?? [])
  return [...(named(undone, 'stop-servers') ? [stop] : []), ...restarts]
}

function lasting({ undone }: Situation): string[] {
  const started = doing(undone, 'k3s.stopped').flatMap(({ on }) => on)
  const stopped = doing(undone, 'k3s.started')
    .flatMap(({ on }) => on)
    .filter((node) => !started.includes(node))
    .sort()
  const hasNoCni = named(undone, 'cilium-carrying') && !named(undone, 'stop-servers')
  return [
    ...(stopped.length > 0 ? [`K3s stays stopped on ${stopped.join(', ')}`] : []),
    ...(hasNoCni ? ['neither Cilium nor flannel runs, so no pod can start'] : []),
  ]
}

function podOutages({ plan, state, undone }: Situation): Outage[] {
  const rollbackSteps = doing(undone, 'pods.way-back')
  const acted = (...operations: string[]) =>
    rollbackSteps.flatMap((rollbackStep) => actedSince(state, rollbackStep, doing(plan.steps, ...operations)))
  // From these steps on, new pods start on Cilium, or old ones have lost their link.
  if (acted('k3s.started', 'node.on-cilium', 'flannel.absent', 'pods.recreated').length === 0) return []
  const nodes = rollbackSteps.flatMap(({ on }) => on).sort()
  const which =
    acted('flannel.absent', 'pods.recreated').length > 0 ? 'each pod' : 'each pod that has started on Cilium'
  const where = doing(plan.steps, 'pods.way-back').length > 1 ? ` (${nodes.join(', ')})` : ''
  const [removal] = doing(plan.steps, 'cilium.way-back')
  const [podsBack] = doing(plan.steps, 'pods.way-back')
  const ciliumGoesFirst = removal && podsBack && plan.steps.indexOf(removal) > plan.steps.indexOf(podsBack)
  return [
    ciliumGoesFirst
      ? { what: 'every connection of pods, until each has restarted on flannel', expectedMs: measuredMs.noPodNetwork }
      : { what: `${which}${where}, while it restarts on flannel`, expectedMs: measuredMs.podAway },
    // With closed policies, while there are two networks.
    ...doing(plan.steps, 'node.on-cilium').flatMap(({ outage }) => outage ?? []),
  ]
}

const backToKubeProxy: Outage = {
  what: 'LoadBalancer addresses on each node in turn, if the pod is on another node',
  expectedMs: measuredMs.backToKubeProxy,
}

const fromMaglev: Outage = {
  what: "host ports and ServiceLB's addresses, on each node in turn",
  expectedMs: measuredMs.fromMaglev,
}

/** The stage `maglev` may share the restart of the one before it. */
function takesMaglevBack({ steps }: Plan, { stepId }: PlannedStep): boolean {
  const before = steps.slice(0, steps.findIndex((step) => step.stepId === 'maglev') + 1)
  return before.findLast(restartsAgents)?.stepId === stepId
}

/** Agents that have restarted with a stage's values restart with the former ones, and that interrupts the same. */
function agentOutages({ plan, state, undone }: Situation): Outage[] {
  return doing(undone, 'stage.agents-way-back', 'cilium.agents-way-back').flatMap((rollbackStep) => {
    const restarts = restartsAgents(rollbackStep)
      ? doing(plan.steps, 'stage.agent-restarted').filter(({ phaseId }) => phaseId === rollbackStep.phaseId)
      : doing(plan.steps, 'cilium.agents-restarted', 'cilium.agent-recreated')
    if (actedSince(state, rollbackStep, restarts).length === 0) return []
    // A restart may name several, and several restarts the same.
    const alike = restarts.flatMap(({ outage }) => outage?.what.split('; ').map((what) => ({ ...outage, what })) ?? [])
    const isOfServices = restarts.some(({ stepId }) => stepId.startsWith('services-'))
    const hasGap = isOfServices && doing(plan.steps, 'stage.devices-freed').length === 0
    return [
      ...alike,
      ...(hasGap ? [backToKubeProxy] : []),
      ...(takesMaglevBack(plan, rollbackStep) ? [fromMaglev] : []),
    ]
  })
}

/** The steps between which policies are not enforced: from `opening` to `enforcing`, and in a rollback from `reopening` to `closing`. */
export function exposureOf({ steps, params }: Plan) {
  const enforcing = named(steps, 'policies-on')
  // With closed policies Cilium enforces them on its pods to the end.
  const isClosed = Object(params).policies === 'closed'
  return {
    isClosed,
    enforcing,
    opening: steps.filter((step) => step !== enforcing && step.exposure !== undefined),
    reopening: isClosed ? doing(steps, 'pods.way-back').findLast(({ tasks }) => tasks.length > 0) : enforcing,
    // The last of these in a rollback makes kube-router enforce every policy again.
    closing: doing(steps, 'policies.way-back', 'pods.way-back', 'k3s.restart-way-back').find(
      ({ tasks }) => tasks.length > 0,
    ),
  }
}

function openSpan({ plan, state, undone }: Situation): RollbackEffects['open'] {
  const { isClosed, enforcing, opening, reopening, closing } = exposureOf(plan)
  if (enforcing === undefined) return null
  const isEnforced = isInForce(state, enforcing.stepId)
  if (isEnforced && !named(undone, enforcing.stepId)) return null
  if (!isEnforced && (closing === undefined || actedSince(state, closing, opening).length === 0)) return null
  const first = reopening && named(undone, reopening.stepId)
  if (isEnforced && first === undefined) return null
  const from = isEnforced ? first : undefined
  const to = closing && named(undone, closing.stepId)
  const meanwhile = undone.slice(from ? undone.indexOf(from) : 0, to ? undone.indexOf(to) + 1 : undefined)
  return {
    what: isClosed
      ? 'no NetworkPolicy protects pods that start on flannel or return to it'
      : 'NetworkPolicies are not enforced: every pod can reach every other',
    from: from?.stepId ?? null,
    to: to?.stepId ?? null,
    lastsMs: meanwhile.reduce((sum, step) => sum + undoMs(step, step.on), 0),
  }
}

/** How long the undo of a step usually takes. Rounded from the runs of docs/measurements.md#a-rollback-after-the-end. */
export function undoMs({ operation = '', waves, takesMs, outage }: PlannedStep, on: readonly Target[]): number {
  const byOperation: Record<string, number | undefined> = {
    'cilium.installed': takesMs,
    'node.on-cilium': takesMs,
    'k3s.stopped': outage?.expectedMs,
    'cilium.reconnect-way-back': 40_000,
    'k3s.restart-way-back': Math.min(on.length, waves?.length ?? on.length) * 35_000,
    'pods.way-back': on.length * 7_000,
    'stage.agents-way-back': 60_000,
  }
  return byOperation[operation] ?? usualStepMs
}
