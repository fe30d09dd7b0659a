/** The kinds of steps that the order tells apart. It knows them by their ids and operations, which no release changes. Pure. */
import { idInRun, laterRunOf } from '../../engine/joined-runs.ts'
import type { PlannedStep } from '../../engine/model.ts'
import type { Goal } from './goal.ts'

export type Kind = (step: PlannedStep, goal: Goal) => boolean

/** An id names only a step of the rollback's first run. An operation also names the steps of later runs. */
export function named(...names: string[]): (step: PlannedStep) => boolean {
  return ({ stepId, operation = '' }) => names.includes(stepId) || names.includes(operation)
}

export function between(first: string, last: string): Kind {
  return ({ stepId }, { at }) => at(first) < at(stepId) && at(stepId) < at(last)
}

export const isWrittenByUser = ({ operation = '' }: PlannedStep): boolean => operation.startsWith('own.')

export const isRestart = named('k3s.restart-way-back')

export const isGuard = named('netfilter.purged', 'flannel.absent', 'stage.agent-restarted')

/** Its undo puts back something by which another machine sees that a move is under way. */
export const isMark = named('origin-gone', 'flows-unwatched', 'admission-ends', 'decision-gone')

/** Its undo changes a node's kernel, where Cilium's removal would not. */
export const isOnHost = named('stage.masquerade', 'cilium.sysctls-way-back')

/** A copy of SQLite that was cut short may lie on the server. */
export const isLateBackup: Kind = (step, { at }) => named('sqlite.backup')(step) && at(step.stepId) > at('switch')

export const startsProbes = ({ stepId }: PlannedStep): boolean => idInRun(stepId) === 'measure'

export const suspends = ({ stepId }: PlannedStep): boolean => idInRun(stepId) === 'quiet'

export const isOfTraffic = (step: PlannedStep): boolean =>
  startsProbes(step) || named('measured', 'traffic-way-back')(step)

export const hasOwnPlace = named(
  'cilium-stop-way-back',
  'cilium-beside',
  'flows-watched',
  'keeper-gone',
  'cilium-alone',
  'k3s.start-released',
)

export const isOfStage: Kind = (step, { at }) =>
  at(step.stepId) > at('commit-agents') && ![isGuard, isMark, isOfTraffic, hasOwnPlace].some((is) => is(step))

/** What sets Cilium's values, restarts its agents, or only serves such a restart. */
const isOfValues = named(
  'cilium-alone',
  'cilium.values-set',
  'cilium.nodes-reachable',
  'stage.agents-way-back',
  'stage.devices-freed',
  'stage.portmap-way-back',
  'stage.routes-add',
)

/** Plans of earlier releases name an undo for it. */
const hasLostItsUndo = named('kube.services-released')

/** The first run has its own steps for these. */
const isRepeatedByLaterRun = (step: PlannedStep): boolean =>
  laterRunOf(step.stepId) !== undefined && named('probe.measuring', 'traffic.way-back', 'images.present')(step)

/**
 * The steps whose goal the way to flannel reaches without their undo. The values go with Cilium's release, or with the undo of
 * `cilium-alone`. The commit's restart of K3s serves the stages too. What `unquiet` has resumed must keep running.
 */
export const needsNoUndo: Kind = (step, { isFlannel }) =>
  isFlannel &&
  (idInRun(step.stepId) === 'unquiet' ||
    [isOfValues, isRestart, hasLostItsUndo, isRepeatedByLaterRun].some((is) => is(step)))

export const isOfAddresses = ({ operation = '' }: PlannedStep): boolean => operation.startsWith('balancer.')

/** The step of the same stage that has switched ServiceLB off. undefined: that stage has left ServiceLB alone. */
export const serviceLbOffBeside = ({ phaseId }: PlannedStep, { steps }: Goal): PlannedStep | undefined =>
  steps.find((one) => one.phaseId === phaseId && idInRun(one.stepId) === 'servicelb-off-flags')

export const replacesServiceLb: Kind = (step, goal) => serviceLbOffBeside(step, goal) !== undefined

/** The restart after which K3s has all its former flags. On the way to flannel, the commit's restart serves the stages too. */
export const isLastRestart: Kind = (step, goal) =>
  isRestart(step) && step.stepId.startsWith('commit-') === goal.isFlannel && !replacesServiceLb(step, goal)
