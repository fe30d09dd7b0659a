import { duration } from '../base/duration.ts'
import { visible } from '../base/visible.ts'
import {
  CLUSTER,
  type Guard,
  type Plan,
  type PlannedStep,
  type PlannedTask,
  type Rendering,
  type Target,
  type UndoNote,
} from '../engine/model.ts'
import { sum } from '../evidence/statistics/blocks.ts'
import { isOfStage } from '../model/earlier-releases/stages.ts'
import { firstFew } from '../model/steps/finding.ts'
import { isRollbackNote } from '../model/steps/on-rollback.ts'

/** For steps without an estimate. Reading facts, a check or an edit takes seconds. */
export const usualStepMs = 2_000

/** The totals of a plan, for all output formats. */
export function summarise(plan: Plan) {
  const changing = plan.steps.filter(mayChange)
  const targets = new Set(
    changing.flatMap(({ tasks, unread = [] }) => [...tasks.map(({ target }) => target), ...unread]),
  )
  return {
    phases: new Set(listedSteps(plan).map((step) => step.phaseId)).size,
    steps: listedSteps(plan).length,
    changes: sum(changing.map(({ tasks }) => tasks.length)),
    /** Nodes that are changed. */
    nodes: [...targets].filter((target) => target !== CLUSTER),
    changesCluster: targets.has(CLUSTER),
    /** What is different for good. */
    afterwards: plan.steps.flatMap(({ afterwards }) => afterwards ?? []),
    /** What must wait, and for how long. */
    delays: [...new Set(changing.flatMap(({ delays }) => delays ?? []))],
    outages: addedUp(listedSteps(plan).flatMap(({ outage }) => outage ?? [])),
    open: openSpans(plan.steps),
    /** Without errors and without the time for answers. */
    estimatedMs: takesMs(plan.steps),
    /** Steps after which a rollback costs more, and why. */
    pointsOfNoReturn: plan.steps.flatMap(({ stepId, pointOfNoReturn }) =>
      pointOfNoReturn === undefined ? [] : [{ from: stepId, why: pointOfNoReturn }],
    ),
    /** Steps with changes that cannot be rolled back. */
    oneWay: plan.steps.filter((step) => isEffective(step) && step.undo !== undefined && 'impossible' in step.undo),
  }
}

type Expected = { what: string; expectedMs: number }

/** One outage for each thing that is interrupted. */
export const addedUp = (outages: Expected[]): Expected[] =>
  [...Map.groupBy(outages, ({ what }) => what)].map(([what, same]) => ({
    what,
    expectedMs: sum(same.map(({ expectedMs }) => expectedMs)),
  }))

/** What a plan means for the cluster, in words. */
export function consequencesOf(summary: ReturnType<typeof summarise>) {
  const [final] = summary.oneWay
  const costs = summary.pointsOfNoReturn.map(({ from, why }) => `from ${from} on: ${why}`)
  const why = final?.undo && 'impossible' in final.undo ? final.undo.impossible : ''
  return {
    afterwards: summary.afterwards,
    interrupted: summary.outages.map(outageText),
    delayed: summary.delays,
    unprotected: summary.open.map(
      ({ from, to, what, lastsMs }) => `${what}, from ${from} to ${to}, about ${duration(lastsMs)}`,
    ),
    rollback: final ? [...costs, `impossible from ${final.stepId} on: ${why}`] : ['undoes every step', ...costs],
  }
}

export const outageText = ({ what, expectedMs }: Expected): string => `${duration(expectedMs)}: ${what}`

/** What a person must know of a step, each with its name. */
export function aboutStep(step: PlannedStep): [name: string, text: string][] {
  return Object.entries({
    why: step.why,
    risk: step.risk,
    rollback: step.undo && undoText(step.undo),
    interrupts: step.outage && outageText(step.outage),
    delays: step.delays,
    unprotected: step.exposure,
    'from here': step.pointOfNoReturn,
    waves: step.waves?.some((size) => size > 1) ? `of ${firstFew(step.waves.map(String), 10)} nodes` : undefined,
    'etcd up': step.membersUp,
    guard: step.guard && guardText(step.guard),
  }).filter((row): row is [string, string] => row[1] !== undefined)
}

/** An estimate is not exact to the second: from two minutes on it is rounded to minutes. */
export const roughly = (ms: number): string => duration(ms < 120_000 ? ms : Math.round(ms / 60_000) * 60_000)

export function takesMs(steps: readonly PlannedStep[]): number {
  return sum(steps.filter(isEffective).map((step) => step.takesMs ?? usualStepMs))
}

/** An exposure lasts until a step states the next one. The last one is the final state, so it is left out. */
function openSpans(steps: readonly PlannedStep[]) {
  const stated = steps.flatMap(({ stepId, exposure }, at) => (exposure === undefined ? [] : [{ stepId, exposure, at }]))
  return stated.flatMap(({ stepId, exposure, at }, index) => {
    const next = stated[index + 1]
    return next ? { from: stepId, to: next.stepId, what: exposure, lastsMs: takesMs(steps.slice(at, next.at + 1)) } : []
  })
}

/** Whether the plan leads from flannel and kube-router to Cilium. With a values file, that is its stage `move`. */
export const movesToCilium = ({ runbook, steps }: Plan): boolean =>
  runbook.startsWith('k3s-flannel-to-cilium') || steps.some((step) => isOfStage(step) && step.phaseId === 'move')

/** Whether a step only marks the place for a part of the rollback. It is not listed, numbered or counted. */
export const isRollbackOnly = ({ tasks }: PlannedStep): boolean => tasks.some(({ change }) => isRollbackNote(change))

/** The steps that act only on rollback, in the order of the rollback. */
export const rollbackOnlySteps = (plan: Plan): PlannedStep[] => plan.steps.filter(isRollbackOnly).toReversed()

export const rollbackOnlyIds = (plan: Plan): Set<string> => new Set(rollbackOnlySteps(plan).map(({ stepId }) => stepId))

/** For where it is clear that a rollback is meant. */
export const rollbackTitle = ({ title }: Pick<PlannedStep, 'title'>): string => title.replace(/^On rollback: /, '')

/** Whether a step changes something in the run, or may: some targets are read only later. */
export const mayChange = (step: PlannedStep): boolean =>
  step.tasks.length + (step.unread?.length ?? 0) > 0 && !isRollbackOnly(step)

/** A change step without changes does nothing, so it interrupts nothing. */
export const isEffective = (step: PlannedStep): boolean => step.kind !== 'change' || mayChange(step)

/** The steps that people see and count. The others stay in the plan, because a run reads their targets again. */
export const listedSteps = (plan: Plan): PlannedStep[] => plan.steps.filter(isEffective)

/** The number of a step, from 1. One that is not listed has the number of the step before it. */
export const stepNumber = ({ steps }: Plan, stepId: string): number =>
  steps.slice(0, steps.findIndex((step) => step.stepId === stepId) + 1).filter(isEffective).length

/** `4/37`. */
export const placeText = (plan: Plan, stepId: string): string =>
  `${stepNumber(plan, stepId)}/${listedSteps(plan).length}`

/** For targets whose changes were not known when the plan was made. */
export const unreadText = (unread: readonly Target[]): string =>
  `${unread.join(', ')}: the changes are not yet known, because a node did not answer or may change before this step. The run reads each node again at this step, and changes what is needed`

/** How a step is rolled back, or why this is not needed or impossible. */
export function undoText(undo: UndoNote): string {
  if ('how' in undo) return undo.how
  return 'notNeeded' in undo ? `not needed: ${undo.notNeeded}` : `impossible: ${undo.impossible}`
}

/** What a guard does, on which nodes, and when. */
function guardText({ targets, timeMs, does }: Guard): string {
  return `${targets.join(', ')}: if this machine can't reach a node for ${duration(timeMs)}, that node ${does}`
}

/** The targets of a step, as short as possible. */
export function targetsOf(step: PlannedStep): string {
  if (step.kind === 'gate') return 'check'
  if (step.kind === 'record') return 'record'
  const { tasks, unread = [] } = step
  return [...tasks.map(({ target }) => target), ...unread.map((target) => `${target}?`)].join(' ')
}

/** Groups equal tasks: a file that is the same on four nodes is shown once. */
export function alike(tasks: readonly PlannedTask[]): { targets: string[]; rendering: Rendering }[] {
  const groups = Map.groupBy(tasks, ({ rendering }) => JSON.stringify(rendering))
  return [...groups.values()].flatMap((group) =>
    group[0] ? { targets: group.map(({ target }) => target), rendering: group[0].rendering } : [],
  )
}

/** The order of steps and other parameters as `name: value`, for a heading. */
export function paramsText(params: Plan['params']): string {
  if (params === null || typeof params !== 'object' || Array.isArray(params)) return JSON.stringify(params)
  return Object.entries(params)
    .filter(([, value]) => value !== null && typeof value !== 'object')
    .map(([key, value]) => `${key}: ${String(value)}`)
    .join(' · ')
}

/** The first half of a digest: enough to compare two by eye. */
export function shortDigest(digest: string): string {
  return visible(digest.replace(/^sha256:/, '').slice(0, 12))
}
