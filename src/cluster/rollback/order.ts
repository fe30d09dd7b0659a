/**
 * The order of the rollback of a move in place, and of its stages. Each round does the first part from the top that is needed and safe
 * now. A step that is in no part needs no undo. Steps are named by their ids and operations, which no release changes. Pure.
 */
import type { PlannedStep } from '../../engine/model.ts'
import { purgeOf } from '../cleanup/purge.ts'
import type { NodeFacts } from '../facts/facts.ts'
import { switchesFlannelOff } from '../flannel/flags.ts'
import { runsFlannel } from '../k3s/facts.ts'
import { isActive, isComing } from '../k3s/unit.ts'
import { cordonChanges } from './cordon.ts'
import { type Goal, leftBehind, type Round } from './round.ts'
import { fullDisks, hasCiliumPods, hasSwitched, isCutOff, isHealthy, isServer, strangers } from './sight.ts'

/** One step on one node, or on the cluster. `isOpen`: the journal has a change there that is not undone. */
export interface Task {
  step: PlannedStep
  node?: NodeFacts
  isOpen: boolean
}

export interface Part {
  title: string
  has(step: PlannedStep, goal: Goal): boolean
  /** Default: the task is open. */
  isNeeded?(round: Round, task: Task): boolean | undefined
  isSafe?(round: Round, task: Task): boolean | undefined
  /** Each step needs those before it: on the same `node`, which is else left behind, or on `all` targets. */
  needs?: 'node' | 'all'
  /** It waits while a node may still recover by itself. */
  waits?: true
}

function named(...names: string[]) {
  return ({ stepId, operation = '' }: PlannedStep): boolean => names.includes(stepId) || names.includes(operation)
}
const between = (first: string, last: string, { stepId }: PlannedStep, { at }: Goal) =>
  at(first) < at(stepId) && at(stepId) < at(last)

export const isOwn = ({ operation = '' }: PlannedStep): boolean => operation.startsWith('own.')
export const isRestart = named('k3s.restart-way-back')
export const isValues = named(
  'cilium.values-set',
  'cilium.nodes-reachable',
  'stage.agents-way-back',
  'stage.routes-add',
)
const isOnHost = named('stage.devices-freed', 'stage.routes-delete', 'stage.masquerade', 'cilium.sysctls-way-back')
const isGuard = named('netfilter.purged', 'flannel.absent', 'stage.agent-restarted')
const isMark = named('origin-gone', 'flows-unwatched', 'admission-ends', 'decision-gone')
const isLast = named('measure', 'measured', 'traffic-way-back')
const hasOwnPlace = named('cilium-stop-way-back', 'cilium-beside', 'flows-watched', 'keeper-gone', 'cilium-alone')
const isOfStage = (step: PlannedStep, { at }: Goal) =>
  at(step.stepId) > at('commit-agents') && ![isGuard, isMark, isLast, hasOwnPlace].some((is) => is(step))
const isLastRestart = (step: PlannedStep, { isFlannel }: Goal) =>
  isRestart(step) && step.stepId.startsWith('commit-') === isFlannel

const hasApi = ({ kube }: Round) => kube !== null
const allAreHealthy = (round: Round) => hasApi(round) && leftBehind(round).length === 0 && round.nodes.every(isHealthy)
const healthyServers = ({ nodes }: Round) => nodes.filter(isServer).filter(isHealthy)
const isUnderWay = ({ goal, nodes }: Round) => goal.isFlannel && nodes.some((one) => one.handover || runsFlannel(one))
const isPast = ({ stuck }: Round, ...ids: string[]) => !ids.some((id) => stuck.has(id))
const mayChangeCilium = (round: Round) => hasApi(round) && isPast(round, 'switch') && strangers(round).length === 0

/** A K3s that runs flannel has none of the run's flags. Of a stage's flags, only kube-proxy's rules show anything. */
function needsRestart({ step: { stepId }, node, isOpen }: Task): boolean {
  if (node === undefined || !isActive(node.unit)) return true
  if (stepId.startsWith('commit-')) return !runsFlannel(node)
  return isOpen || (stepId.startsWith('kube-proxy-') && purgeOf(node, 'kube-proxy') === null)
}

export const order: readonly Part[] = [
  {
    title: 'get each node ready for the rollback',
    has: (step, { at }) => step.stepId === 'commit-way-back' || (isGuard(step) && at(step.stepId) > at('switch')),
    isNeeded: (_round, { step, node, isOpen }) =>
      isGuard(step) ? isOpen && node?.guards?.runs.length !== 0 : isOpen || (node && fullDisks(node).length > 0),
  },
  {
    title: 'start measuring the traffic',
    has: named('measured'),
    isNeeded: (round, { isOpen }) => isOpen && !isUnderWay(round),
    isSafe: allAreHealthy,
  },
  {
    // This only spares connections, so a rollback to flannel can do without it.
    title: "undo the stages that changed Cilium's values",
    has: isOfStage,
    isNeeded: (round, task) => !isUnderWay(round) && (isRestart(task.step) ? needsRestart(task) : task.isOpen),
    isSafe: allAreHealthy,
    needs: 'all',
    waits: true,
  },
  {
    title: 'give back host ports and LoadBalancer addresses',
    has: (step, goal) => isOfStage(step, goal) && /^(balancer\.|stage\.portmap|own\.)/.test(step.operation ?? ''),
    // Until its node runs flannel, a pod can still start without rules for its host ports.
    isSafe: ({ goal }, { step, node }) => !goal.isFlannel || isOwn(step) || !node || runsFlannel(node),
  },
  {
    // Another machine needs these marks to take the move over.
    title: 'mark the move as unfinished again',
    has: isMark,
    isNeeded: (round, { isOpen }) => isOpen && !hasSwitched(round),
    isSafe: hasApi,
  },
  {
    title: "start the service that switches each node, and restore K3s' flags",
    has: named('keeper-gone', 'k3s.flags'),
    isNeeded: (_round, { step, node, isOpen }) =>
      isOpen || (step.stepId === 'commit-flags' && node && switchesFlannelOff(node)),
    needs: 'node',
  },
  {
    // All at once: that costs etcd no vote, and one alone may not find a quorum.
    title: 'start K3s on the servers that are out of service',
    has: isLastRestart,
    isNeeded: (_round, task) => task.node && isServer(task.node) && !isHealthy(task.node) && needsRestart(task),
    isSafe(round, { node, isOpen }) {
      if (node === undefined || round.behind.has(node.name) || round.recovering.includes(node.name)) return false
      return isActive(node.unit) ? isCutOff(round, node) : isOpen || !isComing(node.unit)
    },
  },
  {
    // The servers come first. An agent takes its flags from whichever server it dials, so it may need several restarts.
    title: 'restart K3s with its former flags',
    has: isLastRestart,
    isNeeded: (_round, task) => needsRestart(task),
    isSafe(round, { step, node }) {
      if (node === undefined || round.behind.has(node.name)) return false
      if (isServer(node)) return isHealthy(node)
      const hasSource = healthyServers(round).some((server) => !needsRestart({ step, node: server, isOpen: false }))
      return hasSource && (isActive(node.unit) || !isComing(node.unit))
    },
    waits: true,
  },
  {
    title: 'remove publishNotReadyAddresses from Services',
    has: named('kube.services-kept'),
    isNeeded: ({ kube }, { isOpen }) => kube?.services.some((one) => one.publishesUnready === 'ours') ?? isOpen,
    isSafe: hasApi,
  },
  {
    title: 'get flannel ready for the running pods',
    has: (step, goal) => step.stepId === 'commit' || (isOwn(step) && between('switch', 'commit-agents', step, goal)),
    isNeeded: (_round, { step, node, isOpen }) => isOpen || (!isOwn(step) && node?.handover?.committed),
    isSafe: (_round, { step, node }) =>
      isOwn(step) || (node && runsFlannel(node) && (isHealthy(node) || !isComing(node.unit))),
    needs: 'node',
  },
  {
    // All healthy nodes or none (P30). While no server works, no node that answers is to blame.
    title: 'switch the pods to flannel',
    has: named('switch'),
    isNeeded: ({ nodes, behind }, { isOpen }) =>
      isOpen || nodes.some(({ name, handover }) => handover && handover.network !== 'flannel' && !behind.has(name)),
    isSafe(round) {
      const needed = healthyServers(round).length > 0 ? round.nodes.filter(isHealthy) : round.nodes
      return hasSwitched(round) || needed.every((node) => runsFlannel(node) && !round.behind.has(node.name))
    },
  },
  {
    title: 'cordon the nodes that stay on Cilium, and uncordon those that are back',
    has: named('cordon-left-behind'),
    isNeeded: (round) =>
      round.kube !== null && isPast(round, 'switch') && cordonChanges(round.kube, leftBehind(round)).flat().length > 0,
  },
  {
    title: "give Cilium the trial's values again",
    has: (step, { isFlannel, removesCilium }) =>
      isFlannel && !removesCilium && (isValues(step) || named('cilium-alone', 'admission-ends', 'origin-gone')(step)),
    isSafe: (round) => mayChangeCilium(round) && allAreHealthy(round),
    needs: 'all',
  },
  {
    title: 'stop recording traffic, and remove rules and routes of the move',
    has: (step, goal) => goal.isFlannel && (isOnHost(step) || named('quiet', 'measure-commit', 'flows-watched')(step)),
    isSafe: (round, { step }) =>
      isPast(round, 'switch') && (round.silent.size === 0 || step.stepId !== 'measure-commit'),
  },
  {
    title: 'stop Cilium',
    has: named('cilium-stop-way-back'),
    isSafe: (round) =>
      mayChangeCilium(round) && !round.nodes.some((one) => isHealthy(one) && round.behind.has(one.name)),
  },
  {
    title: 'remove Cilium from the nodes',
    has: (step, goal) => between('decision', 'switch', step, goal) && !hasOwnPlace(step),
    isNeeded: (_round, { step: { stepId }, node, isOpen }) =>
      isOpen || (stepId === 'keeper' ? !!node?.handover : stepId === 'cilium-way-back' && node && hasCiliumPods(node)),
    isSafe: (round) => isPast(round, 'switch', 'cilium-stop-way-back'),
    needs: 'node',
  },
  {
    title: "uninstall Cilium's Helm release",
    has: named('cilium-beside'),
    isSafe: (round) => hasApi(round) && isPast(round, 'switch', 'cilium-stop-way-back'),
  },
  {
    title: 'remove what else the move has left',
    has: (step, { isFlannel, at }) => isFlannel && at(step.stepId) <= at('decision') && !isLast(step),
    isSafe: (round) => leftBehind(round).length === 0 && isPast(round, 'switch', 'cilium-beside'),
  },
  { title: 'stop measuring', has: named('measure'), isSafe: (one) => one.silent.size === 0 && isPast(one, 'measured') },
  {
    title: 'test the traffic that worked before',
    has: named('traffic-way-back'),
    isNeeded: ({ lastUndone }) => lastUndone !== 'traffic-way-back',
    isSafe: (round) => allAreHealthy(round) && round.stuck.size === 0 && round.allStartPods,
  },
]
