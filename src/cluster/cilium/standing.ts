/** Where the cluster stands. Every command and runbook asks here, and none guesses by itself. Pure. */
import type { Manager } from '../../access/kube/managed-by.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { parsedYaml } from '../../model/facts/secrets.ts'
import { switchesFlannelOff } from '../flannel/flags.ts'
import { runsFlannel } from '../k3s/facts.ts'
import { stageOf } from './health.ts'
import type { Installation } from './installation.ts'

/**
 * - flannel: K3s runs it, and Cilium is not installed.
 * - prepared, trial, commit: the three parts of a move in place.
 * - restarting: a move that restarts pods has not ended.
 * - cilium: it has replaced flannel.
 * - stray-keepers: the same, but nodes have a keeper that belongs to no move. Up to 0.17.2, a second run left one.
 * - both: Cilium is installed beside flannel, and no move is under way.
 * - neither: flannel is off, and Cilium is not installed.
 */
export const clusterStates = [
  'flannel',
  'prepared',
  'trial',
  'commit',
  'restarting',
  'cilium',
  'stray-keepers',
  'both',
  'neither',
  'unknown',
] as const
export type ClusterState = (typeof clusterStates)[number]

export const isMovingInPlace = (state: ClusterState): boolean => ['prepared', 'trial', 'commit'].includes(state)

/** What `standingOf` looks at. */
export const standingFamilies = ['kube', 'installation', 'k3s', 'handover'] as const

export interface Standing {
  state: ClusterState
  /** null: Cilium is not installed. */
  cilium: {
    /** Of the agents that run. null: not known. */
    version: string | null
    /** The tool that would write it again. */
    manager: Manager | null
  } | null
  /** Nodes whose own word does not fit `state`, with that word. */
  dissenters: { node: string; says: string }[]
}

const serversOf = ({ nodes }: Facts): NodeFacts[] => Object.values(nodes).filter(({ unit }) => unit.role === 'server')
const isFlannelOff = (facts: Facts): boolean => serversOf(facts).every(switchesFlannelOff)

export function standingOf(facts: Facts): Standing {
  const state = stateOfMoveInPlace(facts) ?? stateWithoutKeepers(facts)
  const dissenters = Object.values(facts.nodes).flatMap((node) => {
    const says = dissentOf(facts, node, state)
    return says === null ? [] : { node: node.name, says }
  })
  return { state, cilium: ciliumOf(facts), dissenters }
}

/** A part of the move has begun when the API, all servers or all keepers say so. One node's word is not enough. */
function stateOfMoveInPlace(facts: Facts): ClusterState | null {
  const { kube, installation } = facts
  const keepers = Object.values(facts.nodes).flatMap(({ handover }) => handover ?? [])
  const stage = stageOf(kube.cilium.chart?.values ?? '')
  if (keepers.length === 0 && stage !== 'trial') return null
  const decision = installation?.error === null ? installation.decision : undefined
  const allSay = (says: (keeper: (typeof keepers)[number]) => boolean) => keepers.length > 0 && keepers.every(says)
  const isNoneCommitted = allSay(({ committed }) => !committed)
  const isOver = kube.reachable && stage !== 'trial' && !serversOf(facts).some(runsFlannel) && isFlannelOff(facts)
  if (isOver && (isNoneCommitted || decision === null)) return 'stray-keepers'
  if (allSay(({ committed }) => committed) || (isFlannelOff(facts) && !isNoneCommitted)) return 'commit'
  return decision === 'cilium' || allSay(({ network }) => network === 'cilium') ? 'trial' : 'prepared'
}

function stateWithoutKeepers(facts: Facts): ClusterState {
  const { reachable, cilium } = facts.kube
  if (!reachable) return 'unknown'
  const stage = stageOf(cilium.chart?.values ?? '')
  if (stage !== undefined && stage !== 'enforcing') return 'restarting'
  const hasCilium = ciliumOf(facts) !== null
  if (isFlannelOff(facts)) return hasCilium ? 'cilium' : 'neither'
  if (serversOf(facts).some(switchesFlannelOff)) return 'unknown'
  return hasCilium ? 'both' : 'flannel'
}

const keeperWords = {
  prepared: 'its pods use flannel',
  trial: 'its pods use Cilium',
  commit: 'it has ended the trial on Cilium',
}

function dissentOf(facts: Facts, node: NodeFacts, state: ClusterState): string | null {
  const { handover, k3s } = node
  if (handover) {
    if (state === 'stray-keepers') return "it has migrate's service cni-migrate-handover"
    const own = handover.committed ? 'commit' : handover.network === 'cilium' ? 'trial' : 'prepared'
    if (own !== state) return keeperWords[own]
  }
  if (state === 'unknown')
    return switchesFlannelOff(node) && !isFlannelOff(facts) ? 'its flags switch flannel off' : null
  // With a template of the owner, containerd's configuration does not show what K3s runs.
  if (k3s.containerdTemplate) return null
  if (runsFlannel(node)) return state === 'cilium' ? 'its K3s runs flannel' : null
  return ['flannel', 'prepared', 'trial'].includes(state) ? 'its K3s runs without flannel' : null
}

function ciliumOf(facts: Facts): Standing['cilium'] {
  const { kube, installation } = facts
  const { chart, daemonSet } = kube.cilium
  if (chart === null && daemonSet === null) return null
  // Flux marks the DaemonSet only once it has applied the release.
  const named = kube.flux.find(({ kind, name }) => kind === 'HelmRelease' && name === 'cilium')
  return {
    version: installation?.agentVersion ?? chartVersionOf(facts),
    manager:
      installation?.manager ?? (named ? { kind: 'HelmRelease', namespace: named.namespace, name: named.name } : null),
  }
}

/** By helm's record. The HelmChart object only says what K3s was asked for, so it counts only in facts without that record. */
function installedRelease({ kube, installation }: Pick<Facts, 'kube' | 'installation'>): Installation['deployed'] {
  const { chart } = kube.cilium
  return chart?.by === 'helm-chart-object' ? (installation?.deployed ?? chart) : chart
}

/** null: there is no release, or its version is not known. */
export function chartVersionOf(facts: Pick<Facts, 'kube' | 'installation'>): string | null {
  const release = installedRelease(facts)
  return release && (release.version ?? facts.installation?.declared?.version ?? null)
}

/** Needs fresh facts `installation`. */
export const installedValues = (facts: Facts): Record<string, unknown> =>
  Object(parsedYaml(installedRelease(facts)?.values ?? ''))

/** Whether the servers' flags leave the pods to Cilium: from the middle of a move on. */
export const isMigrated = (facts: Facts): boolean => ciliumOf(facts) !== null && isFlannelOff(facts)

/** Whether the release has the values with which a move ends. Those of an ordinary Cilium name no stage. */
export function hasLastValues(facts: Facts): boolean {
  const { chart } = facts.kube.cilium
  const stage = chart && stageOf(chart.values)
  return stage === 'enforcing' || (stage === undefined && isFlannelOff(facts) && !serversOf(facts).some(runsFlannel))
}

/** Whether a rollback has begun to bring flannel back, and has left Cilium those values. */
export function keepsLastValues(facts: Facts): boolean {
  const { chart } = facts.kube.cilium
  const hasCommitted = Object.values(facts.nodes).some(({ handover }) => handover?.committed || handover?.uncommitted)
  return chart !== null && stageOf(chart.values) === undefined && hasCommitted && !hasLastValues(facts)
}

/** Whether to check the cluster as in a trial. One node is enough: the others are then found to have pods on flannel. */
export const isInTrial = (facts: Facts): boolean =>
  !isMigrated(facts) && Object.values(facts.nodes).some((node) => node.handover?.network === 'cilium')
