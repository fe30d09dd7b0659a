/**
 * The order of the rollback of a move in place, and of its stages. Each round does the first part from the top that is needed and safe
 * now. A step for which no part has a rule gets its own undo, unless kinds.ts says that it needs none. Pure.
 */

import { purgeOf } from '../../changes/cleanup/purge.ts'
import { switchesFlannelOff } from '../../cluster/flannel/flags.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import { isActive, isComing } from '../../cluster/k3s/unit.ts'
import { isInForce } from '../../engine/state.ts'
import { cordonChanges } from './cordon.ts'
import {
  between,
  hasOwnPlace,
  isGuard,
  isLastRestart,
  isLateBackup,
  isMark,
  isOfAddresses,
  isOfStage,
  isOfTraffic,
  isOnHost,
  isRestart,
  isWrittenByUser,
  type Kind,
  named,
  needsNoUndo,
  replacesServiceLb,
  serviceLbOffBeside,
  startsProbes,
  suspends,
} from './kinds.ts'
import { canGetFlannel, fullDisks, hasCiliumPods, hasSwitched, isCutOff, isHealthy, isServer } from './observed.ts'
import {
  allAreHealthy,
  hasApi,
  healthyServers,
  isPast,
  isUnderWay,
  leftBehind,
  mayChangeCilium,
  type Round,
  type Task,
} from './round.ts'
import { withoutPodNetwork } from './stranded.ts'

export interface Part {
  title: string
  has: Kind
  /** Default: the task is open. */
  isNeeded?(round: Round, task: Task): boolean | undefined
  isSafe?(round: Round, task: Task): boolean | undefined
  /** Each step needs those before it: on the same `node`, which is else left behind, or on `all` targets. */
  needs?: 'node' | 'all'
  /** It waits while a node may still recover by itself. */
  waits?: true
  /** The nodes that its steps treat as down. Default: those that are left behind. */
  down?(round: Round): string[]
}

/** A K3s that runs flannel has none of the run's flags. Of a stage's flags, only kube-proxy's rules show anything. */
function needsRestart({ step: { stepId }, node, isOpen }: Task): boolean {
  if (node === undefined || !isActive(node.unit)) return true
  if (stepId.startsWith('commit-')) return !runsFlannel(node)
  return isOpen || (stepId.startsWith('kube-proxy-') && purgeOf(node, 'kube-proxy') === null)
}

/** They may have taken away what flannel needs, so they come early. */
const addedAfterCommit: Part = {
  title: 'undo your own steps after the commit',
  has: (step, goal) => goal.at(step.stepId) > goal.at('commit') && hasNoRule(step, goal),
}

const addedInTrial: Part = {
  title: 'undo your own steps of the trial',
  has: (step, goal) => goal.at(step.stepId) < goal.at('commit') && hasNoRule(step, goal),
  isSafe: (round) => isPast(round, 'switch'),
}

const beginning: readonly Part[] = [
  {
    title: 'get each node ready for the rollback',
    has: (step, { at }) =>
      named('commit-way-back', 'k3s.start-released')(step) || (isGuard(step) && at(step.stepId) > at('switch')),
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
    title: "undo the stages that changed Cilium's values",
    has: (step, goal) => !goal.isFlannel && isOfStage(step, goal),
    isNeeded: (_round, task) => (isRestart(task.step) ? needsRestart(task) : task.isOpen),
    isSafe: allAreHealthy,
    needs: 'all',
    waits: true,
  },
  addedAfterCommit,
  {
    // On the way to flannel, each node's keeper gives the host ports back.
    title: 'give back host ports and LoadBalancer addresses',
    has: (step, goal) =>
      isOfAddresses(step) ? !replacesServiceLb(step, goal) : !goal.isFlannel && named('stage.portmap-way-back')(step),
    isSafe: (round, { node }) => node !== undefined || hasApi(round),
  },
  {
    // Another machine needs these marks to take the rollback over.
    title: 'mark the move as unfinished again',
    has: isMark,
    isNeeded: (round, { isOpen }) => isOpen && !hasSwitched(round),
    isSafe: (round, { step }) => hasApi(round) || step.stepId === 'origin-gone',
  },
]

const formerK3s: readonly Part[] = [
  {
    title: "start the service that switches each node, and restore K3s' flags",
    has: (step, goal) => named('keeper-gone', 'k3s.flags')(step) && !replacesServiceLb(step, goal),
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
]

const toFlannel: readonly Part[] = [
  {
    title: 'get flannel ready for the running pods',
    has: (step, { isFlannel }) => isFlannel && named('commit', 'stage.routes-delete')(step),
    isNeeded: (_round, { step, node, isOpen }) => isOpen || (step.stepId === 'commit' && node?.handover?.committed),
    isSafe: (_round, { node }) => node && runsFlannel(node) && (isHealthy(node) || !isComing(node.unit)),
    needs: 'node',
  },
  {
    // All healthy nodes or none (P30). While no server works, no node that answers is to blame.
    title: 'switch the pods to flannel',
    has: named('switch'),
    isNeeded: ({ nodes, behind }, { isOpen }) =>
      isOpen || nodes.some(({ name, handover }) => handover && handover.network !== 'flannel' && !behind.has(name)),
    isSafe(round) {
      const able = round.nodes.filter((node) => canGetFlannel(round, node))
      const needed = able.some(isServer) ? able : round.nodes
      return hasSwitched(round) || needed.every((node) => runsFlannel(node) && !round.behind.has(node.name))
    },
  },
  {
    title: 'cordon the nodes that stay on Cilium, and uncordon those that are back',
    has: named('cordon-left-behind'),
    isNeeded: (round) =>
      round.kube !== null &&
      isPast(round, 'switch') &&
      cordonChanges(round.kube, withoutPodNetwork(round)).flat().length > 0,
    down: withoutPodNetwork,
  },
  addedInTrial,
  {
    title: "remove Cilium's LoadBalancer addresses",
    has: (step, goal) => goal.isFlannel && isOfAddresses(step) && replacesServiceLb(step, goal),
    isSafe: (round) => hasApi(round) && isPast(round, 'switch'),
  },
]

const withoutCilium: readonly Part[] = [
  {
    title: "give Cilium the trial's values again",
    has: (step, { isFlannel, removesCilium }) =>
      isFlannel && !removesCilium && named('cilium-alone', 'admission-ends', 'origin-gone')(step),
    isSafe: (round) => mayChangeCilium(round) && allAreHealthy(round),
    needs: 'all',
  },
  {
    // Soon after the switch, because an agent that runs keeps attaching its programs in front of flannel.
    title: 'stop Cilium',
    has: named('cilium-stop-way-back'),
    isSafe: (round) =>
      mayChangeCilium(round) && !round.nodes.some((one) => canGetFlannel(round, one) && round.behind.has(one.name)),
  },
  {
    title: 'stop recording traffic, and remove rules and routes of the move',
    has: (step, goal) =>
      goal.isFlannel &&
      [isOnHost, suspends, isLateBackup, named('measure-commit', 'flows-watched')].some((is) => is(step, goal)),
    isSafe: (round, { step }) =>
      isPast(round, 'switch') && (round.silent.size === 0 || step.stepId !== 'measure-commit'),
  },
  {
    title: 'remove Cilium from the nodes',
    has: (step, goal) => between('decision', 'switch')(step, goal) && !hasOwnPlace(step),
    isNeeded: (_round, { step: { stepId }, node, isOpen }) =>
      isOpen || (stepId === 'keeper' ? !!node?.handover : stepId === 'cilium-way-back' && node && hasCiliumPods(node)),
    isSafe: (round) => isPast(round, 'switch', 'cilium-stop-way-back'),
    needs: 'node',
  },
  {
    // Not sooner: ServiceLB publishes the nodes' own addresses, and a Cilium that serves Services drops all other traffic to those.
    title: 'switch ServiceLB on again',
    has: (step, goal) =>
      goal.isFlannel && replacesServiceLb(step, goal) && (isRestart(step) || named('k3s.flags')(step)),
    isNeeded({ goal, state }, { step, isOpen }) {
      const flags = state.steps.get(serviceLbOffBeside(step, goal)?.stepId ?? '')
      return isOpen && flags !== undefined && (flags.status !== 'undone' || isInForce(state, flags.stepId))
    },
    isSafe: (round, { node }) =>
      isPast(round, 'switch', 'cilium-alone', 'cilium-stop-way-back') && node && isHealthy(node),
    needs: 'node',
    waits: true,
  },
  {
    title: "uninstall Cilium's Helm release",
    has: named('cilium-beside'),
    isSafe: (round) => hasApi(round) && isPast(round, 'switch', 'cilium-stop-way-back'),
  },
]

const end: readonly Part[] = [
  {
    // After every restart of K3s, because each sets it for a moment.
    title: 'remove publishNotReadyAddresses from Services',
    has: named('kube.services-kept'),
    isNeeded: ({ kube }, { isOpen }) => kube?.services.some((one) => one.publishesUnready === 'ours') ?? isOpen,
    isSafe: hasApi,
  },
  { title: 'resume CronJobs', has: named('cronjobs-paused'), isSafe: hasApi },
  {
    title: 'stop measuring',
    has: startsProbes,
    isSafe: (round) => round.silent.size === 0 && isPast(round, 'measured'),
  },
  {
    // Last, because it removes the marks by which another machine finds the move.
    title: 'remove what else the move has left',
    has: (step, { isFlannel, removesCilium, at }) =>
      isFlannel &&
      !isOfTraffic(step) &&
      (at(step.stepId) <= at('decision') ||
        named('k3s.start-held')(step) ||
        (removesCilium && named('images.present')(step))),
    isSafe: (round) => leftBehind(round).length === 0 && isPast(round, 'switch', 'cilium-beside'),
  },
  {
    title: 'test the traffic that worked before',
    has: named('traffic-way-back'),
    isNeeded: ({ lastUndone }) => lastUndone !== 'traffic-way-back',
    isSafe: (round) => allAreHealthy(round) && round.stuck.size === 0 && round.allStartPods,
  },
]

export const order: readonly Part[] = [...beginning, ...formerK3s, ...toFlannel, ...withoutCilium, ...end]

const rules = order.filter((part) => part !== addedAfterCommit && part !== addedInTrial)

const hasNoRule: Kind = (step, goal) => !needsNoUndo(step, goal) && !rules.some(({ has }) => has(step, goal))

/** A step that the user has written, or a built-in one in a place where the rollback has no rule for it. */
export const isOwn: Kind = (step, goal) => isWrittenByUser(step) || hasNoRule(step, goal)
