/** What the parts of the order look at, and the conditions that several of them share. Pure. */

import { runsFlannel } from '../../cluster/k3s/facts.ts'
import type { RunState } from '../../engine/state.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import type { Goal, Place, Placed } from './goal.ts'
import { isHealthy, isServer, type Observed, unknownNodes } from './observed.ts'

/** A round, as far as the earlier parts of the order have decided it. */
export interface Round extends Observed {
  goal: Goal
  state: RunState
  /** The nodes that answer, and can't do a part that they need. */
  behind: ReadonlySet<string>
  /** The steps that are needed, and can't be undone now. */
  stuck: ReadonlySet<Placed>
  lastUndone: string | undefined
}

/** One step on one node, or on the cluster. */
export interface Task {
  step: Placed
  /** Absent: its target is the cluster. */
  node?: NodeFacts
  /** The journal has a change there that is not undone. */
  isOpen: boolean
}

export const leftBehind = ({ silent, behind }: Round): string[] => [...silent.keys(), ...behind]

export const hasApi = ({ kube }: Round): boolean => kube !== null

export const allAreHealthy = (round: Round): boolean =>
  hasApi(round) && leftBehind(round).length === 0 && round.nodes.every(isHealthy)

export const healthyServers = ({ nodes }: Round): NodeFacts[] => nodes.filter(isServer).filter(isHealthy)

/** Whether the goal is flannel, and some node already runs the keeper or flannel. */
export const isUnderWay = ({ goal, nodes }: Round): boolean =>
  goal.isFlannel && nodes.some((node) => node.handover || runsFlannel(node))

/** Whether the steps in these places are undone, or will be by the time that a later part acts. */
export const isPast = ({ stuck }: Round, ...places: Place[]): boolean =>
  !stuck.values().some(({ place }) => places.includes(place))

export const mayChangeCilium = (round: Round): boolean =>
  hasApi(round) && isPast(round, 'switch') && unknownNodes(round).length === 0
