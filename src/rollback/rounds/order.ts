/**
 * The order of the rollback of a move in place, and of its stages. Each round does the first part from the top that is needed and safe
 * now. Each step declares its place: src/model/steps/traits.ts. Pure.
 */

import { hasStrayPods } from '../../cluster/cilium/carried-pods.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import { isActive, isComing } from '../../cluster/k3s/unit.ts'
import { isInForce } from '../../engine/state.ts'
import { cordonChanges } from './cordon.ts'
import { type Goal, isIn, isRestart, type Place, type Placed } from './goal.ts'
import { canGetFlannel, fullDisks, hasSwitched, isCutOff, isHealthy, isServer } from './observed.ts'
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
  has(step: Placed, goal: Goal): boolean
  /** Default: the task is open, or its step's change remains on the node. */
  isNeeded?(round: Round, task: Task): boolean | undefined
  isSafe?(round: Round, task: Task): boolean | undefined
  /** Each step needs those before it: on the same `node`, which is else left behind, or on `all` targets. */
  needs?: 'node' | 'all'
  /** It waits while a node may still recover by itself. */
  waits?: true
  /** The nodes that its steps treat as down. Default: those that are left behind. */
  down?(round: Round): string[]
}

/** A K3s that runs flannel has none of the run's flags, whatever the journal says. */
const needsRestart = ({ step, node, isOpen }: Task): boolean | undefined =>
  node === undefined || !isActive(node.unit) || (isOpen && step.place !== 'restarts') || step.traits.remains?.(node)

function onlyToFlannel(...places: Place[]): Part['has'] {
  return (step, { isFlannel }) => isFlannel && places.includes(step.place)
}

/** The restart after which K3s has all its former flags. */
const isLastRestart: Part['has'] = (step, { isFlannel }) => step.place === (isFlannel ? 'restarts' : 'stage-restarts')

const hasOwnPart = isIn('ready', 'guards', 'measuring', 'marks', 'trial-marks', 'keeper', 'probes', 'traffic')

const beginning: readonly Part[] = [
  {
    title: 'get each node ready for the rollback',
    has: isIn('ready', 'guards'),
    isNeeded: (_round, { step, node, isOpen }) =>
      step.place === 'guards'
        ? isOpen && node?.guards?.runs.length !== 0
        : isOpen || (node && fullDisks(node).length > 0),
  },
  {
    title: 'start measuring the traffic',
    has: isIn('measuring'),
    isNeeded: (round, { isOpen }) => isOpen && !isUnderWay(round),
    isSafe: allAreHealthy,
  },
  {
    title: "undo the stages that changed Cilium's values",
    has: (step, { isFlannel }) => !isFlannel && !hasOwnPart(step),
    isNeeded: (_round, task) => (isRestart(task.step) ? needsRestart(task) : task.isOpen),
    isSafe: allAreHealthy,
    needs: 'all',
    waits: true,
  },
  // They may have taken away what flannel needs, so they come early.
  { title: 'undo your own steps after the commit', has: onlyToFlannel('after-commit') },
  {
    // On the way to flannel, each node's keeper gives the host ports back.
    title: 'give back host ports and LoadBalancer addresses',
    has: ({ place }, { isFlannel }) => place === 'addresses' || (place === 'host-ports' && !isFlannel),
    isSafe: (round, { node }) => node !== undefined || hasApi(round),
  },
  {
    // Another machine needs these marks to take the rollback over.
    title: 'mark the move as unfinished again',
    has: isIn('marks', 'trial-marks'),
    isNeeded: (round, { isOpen }) => isOpen && !hasSwitched(round),
  },
]

const formerK3s: readonly Part[] = [
  {
    title: "start the service that switches each node, and restore K3s' flags",
    has: isIn('keeper', 'flags'),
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
    has: onlyToFlannel('commit', 'routes'),
    isSafe: (_round, { node }) => node && runsFlannel(node) && (isHealthy(node) || !isComing(node.unit)),
    needs: 'node',
  },
  {
    // All healthy nodes or none (P30). While no server works, no node that answers is to blame.
    title: 'switch the pods to flannel',
    has: isIn('switch'),
    isNeeded: ({ nodes, behind }, { isOpen }) =>
      isOpen || nodes.some(({ name, handover }) => handover && handover.network !== 'flannel' && !behind.has(name)),
    isSafe(round) {
      const able = round.nodes.filter((node) => canGetFlannel(round, node))
      const needed = able.some(isServer) ? able : round.nodes
      return hasSwitched(round) || needed.every((node) => runsFlannel(node) && !round.behind.has(node.name))
    },
  },
  {
    // P30 also holds if the others can't get flannel.
    title: 'give Cilium the pods that have started on flannel',
    has: onlyToFlannel('keeper'),
    isNeeded: (round, { node }) => !isPast(round, 'switch') && node && hasStrayPods(node),
    isSafe: ({ kube }, { node }) => kube?.cilium.agents.some((agent) => agent.node === node?.name && agent.ready),
  },
  {
    title: 'cordon the nodes that stay on Cilium, and uncordon those that are back',
    has: isIn('cordon'),
    isNeeded: (round) =>
      round.kube !== null &&
      isPast(round, 'switch') &&
      cordonChanges(round.kube, withoutPodNetwork(round)).flat().length > 0,
    down: withoutPodNetwork,
  },
  { title: 'undo your own steps of the trial', has: isIn('trial'), isSafe: (round) => isPast(round, 'switch') },
  {
    title: "remove Cilium's LoadBalancer addresses",
    has: onlyToFlannel('pool'),
    isSafe: (round) => hasApi(round) && isPast(round, 'switch'),
  },
]

const withoutCilium: readonly Part[] = [
  {
    title: "give Cilium the trial's values again",
    has: (step, goal) => goal.isFlannel && !goal.removesCilium && isIn('trial-values', 'trial-marks')(step),
    isSafe: (round) => mayChangeCilium(round) && allAreHealthy(round),
    needs: 'all',
  },
  {
    // Soon after the switch, because an agent that runs keeps attaching its programs in front of flannel.
    title: 'stop Cilium',
    has: isIn('agents'),
    isSafe: (round) =>
      mayChangeCilium(round) && !round.nodes.some((one) => canGetFlannel(round, one) && round.behind.has(one.name)),
  },
  {
    title: 'stop recording traffic, and remove rules and routes of the move',
    has: onlyToFlannel('leftovers'),
    isSafe: (round) => isPast(round, 'switch'),
  },
  {
    title: 'remove Cilium from the nodes',
    has: isIn('nodes'),
    isSafe: (round) => isPast(round, 'switch', 'agents'),
    needs: 'node',
  },
  {
    // Not sooner: ServiceLB publishes the nodes' own addresses, and a Cilium that serves Services drops all other traffic to those.
    title: 'switch ServiceLB on again',
    has: onlyToFlannel('servicelb'),
    isNeeded: ({ goal, state }, { step, isOpen }) =>
      isOpen &&
      goal.steps
        .filter((one) => one.place === step.place && one.phaseId === step.phaseId && !isRestart(one))
        .some(({ stepId }) => (state.steps.get(stepId)?.status ?? 'undone') !== 'undone' || isInForce(state, stepId)),
    isSafe: (round, { node }) => isPast(round, 'switch', 'trial-values', 'agents') && node && isHealthy(node),
    needs: 'node',
    waits: true,
  },
  {
    title: "uninstall Cilium's Helm release",
    has: isIn('release'),
    isSafe: (round) => hasApi(round) && isPast(round, 'switch', 'agents'),
  },
]

const end: readonly Part[] = [
  {
    // After every restart of K3s, because each sets it for a moment.
    title: 'remove publishNotReadyAddresses from Services',
    has: isIn('services'),
    isNeeded: ({ kube }, { isOpen }) => kube?.services.some((one) => one.publishesUnready === 'ours') ?? isOpen,
    isSafe: hasApi,
  },
  { title: 'resume CronJobs', has: isIn('cronjobs'), isSafe: hasApi },
  {
    title: 'stop measuring',
    has: isIn('probes'),
    isSafe: (round) => isPast(round, 'measuring'),
  },
  {
    // Last, because it removes the marks by which another machine finds the move.
    title: 'remove what else the move has left',
    has: (step, goal) =>
      onlyToFlannel('decision', 'rest')(step, goal) || (goal.removesCilium && step.place === 'images'),
    isSafe: (round) => leftBehind(round).length === 0 && isPast(round, 'switch', 'release'),
  },
  {
    title: 'test the traffic that worked before',
    has: isIn('traffic'),
    isNeeded: ({ lastUndone }, { step }) => lastUndone !== step.stepId,
    isSafe: (round) => allAreHealthy(round) && round.stuck.size === 0 && round.allStartPods,
  },
]

export const order: readonly Part[] = [...beginning, ...formerK3s, ...toFlannel, ...withoutCilium, ...end]
