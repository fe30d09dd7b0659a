/** How far a move in place has come, by what the nodes and the API show. Pure. */

import { forwardJump } from '../../changes/cleanup/owners.ts'
import { ownedBy } from '../../changes/cleanup/purge.ts'
import { admittedLabel, hasLabels, labelsOf } from '../../cluster/cilium/labels.ts'
import { hasLastValues, keepsLastValues, standingOf } from '../../cluster/cilium/standing.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import { isActive } from '../../cluster/k3s/unit.ts'
import { isHeldForWaves } from '../../cluster/values/routing-values.ts'
import type { FoundStep } from '../../engine/inherit.ts'
import type { Plan, PlannedStep, Target } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { isRollbackNote } from '../../model/steps/on-rollback.ts'
import { editedFlags } from './former-flags.ts'
import type { Origin } from './origin.ts'

// Edits of K3s' files change only values, so they are taken back byte for byte without a backup.

export interface Sighting {
  facts: Facts
  /** Of every node: kept there, or the likely one. */
  origins: Readonly<Record<string, Origin>>
  /** The nodes that keep theirs. */
  keepingOrigin: readonly string[]
  /** It began on a cluster that had moved already. Such a run never got past `keeper`. */
  isSecondMove: boolean
}

/** Whether a step has begun on a target. A later step that takes its trace away counts as its trace. */
type Trace = (target: Target) => boolean

function tracesOf({ facts, origins, keepingOrigin }: Sighting): Record<string, Trace> {
  const { chart, daemonSet, nodes: ciliumNodes } = facts.kube.cilium
  const isAlone = hasLastValues(facts)
  const on =
    (has: (node: NodeFacts) => boolean | undefined): Trace =>
    (target) =>
      facts.nodes[target] !== undefined && has(facts.nodes[target]) === true
  const somewhere = (trace: Trace) => () => Object.keys(facts.nodes).some(trace)
  // Also in part: a keeper without its plugin would let flannel give out the addresses of running pods.
  const keeperGone = on((node) => isAlone && !node.handover?.adoptsPods && !runsFlannel(node))
  const ofKeeper = (has: (handover: NonNullable<NodeFacts['handover']>) => boolean): Trace =>
    on(({ name, handover }) => (handover ? has(handover) : keeperGone(name)))
  const hasLabel: Trace = (target) => hasLabels(labelsOf(facts, target), admittedLabel)
  const admitted: Trace = (target) => hasLabel(target) || keeperGone(target)
  // What follows the commit restarts every K3s, so one node's word does not show it.
  const isCommitted = isAlone || standingOf(facts).state === 'commit'
  const restarted = on((node) => isCommitted && !runsFlannel(node))
  return {
    'origin-kept': (target) => keepingOrigin.includes(target),
    keeper: ofKeeper(() => true),
    canary: admitted,
    'cilium-beside': () => chart !== null || daemonSet !== null || ciliumNodes.length > 0,
    'cilium-on-the-rest': admitted,
    'cilium-on-the-lifeboat': admitted,
    adopt: ofKeeper(
      (one) =>
        one.adoptsPods ||
        one.committed ||
        one.unbridged !== undefined ||
        one.bridged.some((link) => link.startsWith('lxc')),
    ),
    switch: somewhere(ofKeeper((one) => one.committed || [one.network, one.decision].includes('cilium'))),
    commit: ofKeeper((one) => one.committed),
    'commit-flags': on(({ name, k3s }) => isCommitted && origins[name] && editedFlags(k3s, origins[name]).length > 0),
    'commit-servers': restarted,
    'commit-agents': restarted,
    // A rollback that keeps Cilium restores the values first, and then restarts the agents.
    'cilium-alone': () => isAlone || isHeldForWaves(chart?.values ?? ''),
    'keeper-gone': keeperGone,
    'admission-ends': (target) => keeperGone(target) && !hasLabel(target),
  }
}

/** All that the commit's restart does on a node is done. */
function hasRestarted({ nodes }: Facts, target: Target): boolean {
  const node = nodes[target]
  return node !== undefined && isActive(node.unit) && ownedBy(node, forwardJump) === null
}

/** They are safe while flannel carries the pods, and then bring every node to the same place. */
const preparation = { first: 'backup', last: 'proved' }
/** What they saved is on the other machine. */
const savings = ['evidence-before', 'fresh-etcd-snapshot', 'fresh-sqlite-backup']

export interface Progress {
  /** The last step that has left a trace. */
  reached: string
  found: FoundStep[]
  /** The move can only go on backwards. */
  isRollback?: true
}

/**
 * Steps up to the last trace are passed. That one is in doubt, and so are those after it that leave none.
 * @param plan from the facts without the move
 * @param hasRecord the run gets the record of before from elsewhere
 */
export function progressOf({ steps }: Plan, sighting: Sighting, hasRecord: boolean): Progress {
  if (sighting.isSecondMove) return progressOfSecondMove(steps, sighting)
  const traces = tracesOf(sighting)
  const at = (id: string) => steps.findIndex(({ stepId }) => stepId === id)
  const targetsOf = ({ tasks }: PlannedStep) => tasks.map(({ target }) => target)
  const isTraced = (step: PlannedStep) => traces[step.stepId] !== undefined && step.tasks.length > 0
  const traced = (step: PlannedStep) => targetsOf(step).filter((target) => traces[step.stepId]?.(target))
  const lacks = (step: PlannedStep) => isTraced(step) && traced(step).length < step.tasks.length

  const reached = steps.findLastIndex((step) => traced(step).length > 0)
  // Some nodes say that the switch or the commit has begun, and the cluster does not. No check is passed on their word.
  const { state } = standingOf(sighting.facts)
  const lastAgreed = state === 'prepared' ? at('adopt') : state === 'trial' ? at('switch') : steps.length
  const next = reached > lastAgreed ? reached + 1 : steps.findIndex((step, index) => index > reached && isTraced(step))
  // A step arms its guards before it leaves a trace. Only its own undo lets an agent start that they have stopped.
  const hasGuards = Object.values(sighting.facts.nodes).some(({ guards }) => guards?.holdsAgent || guards?.runs.length)
  const armed = hasGuards && steps[next]?.guard !== undefined ? next : -1
  const preparesAgain =
    Math.min(reached, lastAgreed) < at('switch') ||
    steps.slice(at('keeper'), at('proved')).some(lacks) ||
    keepsLastValues(sighting.facts)

  const found = steps.slice(0, next === -1 ? undefined : Math.max(next, armed + 1)).map((step, index): FoundStep => {
    const { stepId, undo = {} } = step
    const isPreparation = index >= at(preparation.first) && index <= at(preparation.last)
    // It writes several files, and one of them is its trace.
    const isRepeated = (preparesAgain && isPreparation) || stepId === 'commit-flags' || index > lastAgreed
    const isNote = isRollbackNote(step.tasks[0]?.change)
    const targets = isTraced(step) && index !== armed ? traced(step) : 'notNeeded' in undo ? [] : targetsOf(step)
    // Nodes restart in waves, and nothing shows which was the last. One of them is repeated, so that its health is waited for.
    const isOver = (target: Target) =>
      index === reached && step.waves !== undefined && target !== targets.at(-1) && hasRestarted(sighting.facts, target)
    // The canary's step would wait for an agent that a guard has stopped. The next step lets it start.
    const isOpen = (isRepeated || index >= reached) && stepId !== 'canary'
    const tasks = targets.map((target) => ({ target, isInDoubt: isOpen && !isNote && !isOver(target) }))
    const saves = savings.includes(stepId) && !(hasRecord && step.kind === 'record')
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

/** Only what it has left is undone. Cilium, K3s' flags and all else are the work of the first move, and stay. */
function progressOfSecondMove(steps: readonly PlannedStep[], { facts }: Sighting): Progress {
  const found = steps
    .filter(({ stepId }) =>
      ['traffic-way-back', 'measure', 'origin-kept', 'flows-recorded', 'decision', 'keeper'].includes(stepId),
    )
    .map(({ stepId, tasks }): FoundStep => {
      const begun = tasks.filter(({ target }) => stepId !== 'keeper' || facts.nodes[target]?.handover)
      return { stepId, tasks: begun.map(({ target }) => ({ target, isInDoubt: true })), place: 'ahead' }
    })
  return { reached: 'keeper', found }
}
