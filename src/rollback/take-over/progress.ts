/** How far a move in place has come, by what the nodes and the API show. Pure. */

import { forwardJump } from '../../changes/cleanup/owners.ts'
import { ownedBy } from '../../changes/cleanup/purge.ts'
import { keepsLastValues, standingOf } from '../../cluster/cilium/standing.ts'
import { isActive } from '../../cluster/k3s/unit.ts'
import type { FoundStep } from '../../engine/inherit.ts'
import type { Target } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { isRollbackNote } from '../../model/steps/on-rollback.ts'
import type { Seen } from '../../model/steps/traits.ts'
import { beforeSwitch } from '../../moves/checkpoints.ts'
import { isIn, type Placed } from '../rounds/goal.ts'
import type { Origin } from './origin.ts'

export interface Sighting extends Seen {
  /** Of every node: kept there, or the likely one. */
  origins: Readonly<Record<string, Origin>>
  /** It began on a cluster that had moved already. Such a run never got past `keeper`. */
  isSecondMove: boolean
}

/** All that the commit's restart does on a node is done. */
function hasRestarted({ nodes }: Facts, target: Target): boolean {
  const node = nodes[target]
  return node !== undefined && isActive(node.unit) && ownedBy(node, forwardJump) === null
}

export interface Progress {
  /** The last step that has left a trace. */
  reached: string
  found: FoundStep[]
  /** The move can only go on backwards. */
  isRollback?: true
}

/**
 * Steps up to the last trace are passed. That one is in doubt, and so are those after it that leave none.
 * @param steps planned from the facts without the move
 * @param hasRecord the run gets the record of before from elsewhere
 */
export function progressOf(steps: readonly Placed[], sighting: Sighting, hasRecord: boolean): Progress {
  const targetsOf = ({ tasks }: Placed) => tasks.map(({ target }) => target)
  const isTraced = ({ traits, tasks }: Placed) => traits.trace !== undefined && tasks.length > 0
  const traced = (step: Placed) => targetsOf(step).filter((target) => step.traits.trace?.(sighting, target))
  const lacks = (step: Placed) => isTraced(step) && traced(step).length < step.tasks.length

  const reached = steps.findLastIndex((step) => traced(step).length > 0)
  // Some nodes say that the switch or the commit has begun, and the cluster does not. No check is passed on their word.
  const { state } = standingOf(sighting.facts)
  const atSwitch = steps.findIndex(isIn('switch'))
  const lastAgreed =
    state === 'prepared'
      ? steps.slice(0, atSwitch).findLastIndex(isTraced)
      : state === 'trial'
        ? atSwitch
        : steps.length
  const next = reached > lastAgreed ? reached + 1 : steps.findIndex((step, index) => index > reached && isTraced(step))
  // A step arms its guards before it leaves a trace. Only its own undo lets an agent start that they have stopped.
  const hasGuards = Object.values(sighting.facts.nodes).some(({ guards }) => guards?.holdsAgent || guards?.runs.length)
  const armed = hasGuards && steps[next]?.guard !== undefined ? next : -1
  const preparesAgain =
    Math.min(reached, lastAgreed) < atSwitch ||
    steps.filter(isIn('nodes', 'release')).some(lacks) ||
    keepsLastValues(sighting.facts)
  // The steps between these are safe while flannel carries the pods, and then bring every node to the same place.
  const firstChange = steps.findIndex(({ kind }) => kind === 'change')
  const lastProof = steps.findIndex(({ stepId }) => stepId === beforeSwitch.stepId)

  const found = steps.slice(0, next === -1 ? undefined : Math.max(next, armed + 1)).map((step, index): FoundStep => {
    const { stepId, undo = {}, traits } = step
    const isPreparation = index >= firstChange && index <= lastProof
    const isRepeated = (preparesAgain && isPreparation) || traits.inTakeOver === 'in-doubt' || index > lastAgreed
    const isNote = isRollbackNote(step.tasks[0]?.change)
    const targets = isTraced(step) && index !== armed ? traced(step) : 'notNeeded' in undo ? [] : targetsOf(step)
    // Nodes restart in waves, and nothing shows which was the last. One of them is repeated, so that its health is waited for.
    const isOver = (target: Target) =>
      index === reached && step.waves !== undefined && target !== targets.at(-1) && hasRestarted(sighting.facts, target)
    const isOpen = (isRepeated || index >= reached) && traits.inTakeOver !== 'done'
    const tasks = targets.map((target) => ({ target, isInDoubt: isOpen && !isNote && !isOver(target) }))
    const saves = step.kind === 'record' ? !hasRecord : traits.inTakeOver === 'again'
    return {
      stepId,
      tasks,
      place: index >= reached ? 'ahead' : isRepeated || saves || lacks(step) ? 'again' : 'passed',
    }
  })
  return {
    reached: steps[reached]?.stepId ?? '',
    found: found.filter(({ place, tasks }) => place !== 'ahead' || tasks.length > 0),
  }
}
