/** What is left to undo of a rollback that another machine began. Its nodes stand at different places, so each is judged alone. Pure. */

import { stageOf } from '../../cluster/cilium/health.ts'
import { hasLastValues, keepsLastValues, standingOf } from '../../cluster/cilium/standing.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import type { FoundStep } from '../../engine/inherit.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { hasOurCordon } from '../rounds/cordon.ts'
import { isIn, type Placed } from '../rounds/goal.ts'
import { kubeProxyOffIn } from './former-flags.ts'
import type { Progress, Sighting } from './progress.ts'

const hasTrialValues = ({ facts }: Sighting): boolean => stageOf(facts.kube.cilium.chart?.values ?? '') === 'trial'

/** No move passes through such a state, so none can continue from it. */
export function canOnlyGoBack(sighting: Sighting): boolean {
  const { facts, isSecondMove } = sighting
  if (isSecondMove) return false
  const { chart, daemonSet } = facts.kube.cilium
  const nodes = Object.values(facts.nodes)
  if (facts.kube.nodes.some(hasOurCordon) || nodes.some(({ k3s }) => kubeProxyOffIn(k3s) !== undefined)) return true
  if (hasLastValues(facts) || hasTrialValues(sighting)) return false
  const hasMissedIt = (node: NodeFacts): boolean => !runsFlannel(node) && (!node.handover || chart === null)
  return nodes.some(hasMissedIt) || (chart !== null && daemonSet === null)
}

/** A rollback to the trial's values leaves its mark too, and the move may have continued since. */
export function hasRollbackBegun(sighting: Sighting): boolean {
  const isMarked = Object.values(sighting.origins).some(({ isRollingBack }) => isRollingBack)
  const { facts } = sighting
  // A move arms no guard before its keepers run, and a rollback may have removed those.
  const hasOnlyGuards =
    standingOf(facts).state === 'flannel' && Object.values(facts.nodes).some(({ guards }) => guards?.runs.length)
  return canOnlyGoBack(sighting) || keepsLastValues(facts) || hasOnlyGuards || (isMarked && !hasTrialValues(sighting))
}

/** Their undo leads back into the move, or compares with what only the first machine has. */
const isLeftOut = isIn('trial-values', 'trial-marks', 'marks', 'measuring')

/**
 * Every change counts as in force, unless the cluster shows that it is not. An undo that finds nothing changes nothing.
 * @param steps planned from the facts without the move
 */
export function progressOfRollback(steps: readonly Placed[], sighting: Sighting): Progress {
  const found = steps
    .filter(({ undo }) => undo !== undefined && 'how' in undo)
    .map((step): FoundStep => {
      const { traceInRollback = () => !isLeftOut(step) } = step.traits
      const open = step.tasks.filter(({ target }) => traceInRollback(sighting, target))
      return { stepId: step.stepId, tasks: open.map(({ target }) => ({ target, isInDoubt: true })), place: 'ahead' }
    })
    .filter(({ tasks }) => tasks.length > 0)
  return { reached: found.at(-1)?.stepId ?? '', found, isRollback: true }
}
