/** What breaks in a cluster, and stays broken until somebody heals it. */
import { end, powerOff, powerOn, reconcile, start } from '../cluster/evolve.ts'
import { due } from '../cluster/schedule.ts'
import { type ClusterState, kubeletLives, type NodeState, unheardMs } from '../cluster/state.ts'

interface Sickness<Of> {
  begin(of: Of, state: ClusterState): void
  heal(of: Of, state: ClusterState): void
  /** It has ended without a healing. */
  isOver?(of: Of): boolean
}

function stopK3s(node: NodeState): void {
  if (node.powered) end(node, node.runs?.flannel ? 'failed' : 'inactive')
}

function startK3s(node: NodeState, state: ClusterState): void {
  if (node.powered) start(state, node)
}

const losing = (losesAnswer: NodeState['losesAnswer']): Sickness<NodeState> => ({
  begin: (node) => Object.assign(node, { losesAnswer }),
  heal: (node) => delete node.losesAnswer,
  isOver: (node) => node.losesAnswer === undefined,
})

export const ofNodes = {
  'agent-crashes': {
    begin(node, { cilium }) {
      node.agentCrashes = true
      if (cilium.agents[node.name]) cilium.agents[node.name].ready = false
    },
    heal: (node) => delete node.agentCrashes,
  },
  'k3s-stopped': { begin: stopK3s, heal: startK3s, isOver: kubeletLives },
  'k3s-fails': {
    begin(node, state) {
      node.k3sFails = true
      stopK3s(node)
      startK3s(node, state)
    },
    heal(node, state) {
      delete node.k3sFails
      startK3s(node, state)
    },
  },
  down: {
    begin: (node, state) => powerOff(state, node, Number.POSITIVE_INFINITY),
    heal: (node, state) => powerOn(state, node),
  },
  'no-ssh': { begin: (node) => Object.assign(node, { noSsh: true }), heal: (node) => delete node.noSsh },
  'etcd-cut-off': {
    begin: (node) => Object.assign(node, { etcdCutOff: true }),
    heal: (node) => delete node.etcdCutOff,
  },
  'answer-lost': losing('any'),
  'write-unanswered': losing('write'),
  'run-full': { begin: (node) => Object.assign(node, { runFull: true }), heal: (node) => delete node.runFull },
  'disk-full': {
    begin(node) {
      node.diskFull = true
      // The program stays for as long as the keeper needs it.
      if (!node.handover) node.lacksProgram = true
    },
    heal(node) {
      node.diskFull = false
      delete node.lacksProgram
    },
  },
} satisfies Record<string, Sickness<NodeState>>

const denying = (denies: ClusterState['denies']): Sickness<ClusterState> => ({
  begin: (state) => Object.assign(state, { denies }),
  heal: (state) => delete state.denies,
})

export const ofCluster = {
  'helm-fails': {
    begin: (state) => Object.assign(state, { helmFails: true }),
    heal: (state) => delete state.helmFails,
  },
  'api-hangs': { begin: (state) => Object.assign(state, { apiHangs: true }), heal: (state) => delete state.apiHangs },
  'writes-hang': {
    begin: (state) => Object.assign(state, { writesHang: true }),
    heal: (state) => delete state.writesHang,
  },
  'dead-member': {
    begin: (state) => Object.assign(state, { hasDeadMember: true }),
    heal: (state) => delete state.hasDeadMember,
  },
  'operator-away': {
    begin: (state) => Object.assign(state, { operatorAway: true }),
    heal: (state) => delete state.operatorAway,
  },
  'services-denied': denying('Services'),
  'writes-denied': denying('all but Leases'),
  'all-denied': denying('all'),
} satisfies Record<string, Sickness<ClusterState>>

/** Such as `helm-fails`, `down:a2` or `agent-crashes:all`. */
export type Sick = keyof typeof ofCluster | `${keyof typeof ofNodes}:${string}`

export const kindOf = (sick: Sick): string => sick.split(':')[0]

export function nodesWith({ nodes }: ClusterState, sick: Sick): NodeState[] {
  const [, where] = sick.split(':')
  return Object.values(nodes).filter(({ name }) => where === name || where === 'all')
}

function act(state: ClusterState, sick: Sick, what: 'begin' | 'heal'): void {
  const [name] = sick.split(':')
  const nodes = nodesWith(state, sick)
  if (sick in ofCluster) ofCluster[sick][what](state, state)
  else if (name in ofNodes && nodes.length > 0) for (const node of nodes) ofNodes[name][what](node, state)
  else {
    const known = [...Object.keys(ofCluster), ...Object.keys(ofNodes).map((one) => `${one}:NODE`)]
    throw new Error(`${sick}: expected one of ${known.join(', ')}`)
  }
  reconcile(state)
}

export function sicken(state: ClusterState, sick: Sick): void {
  act(state, sick, 'begin')
  // Controllers notice a node's silence, though nothing else may happen.
  due(state, `unheard-${sick}`, unheardMs / state.pace)
}

export function isOver(state: ClusterState, sick: Sick): boolean {
  const { isOver } = ofNodes[kindOf(sick)] ?? {}
  return isOver !== undefined && nodesWith(state, sick).every(isOver)
}

export const heal = (state: ClusterState, sick: Sick): void => act(state, sick, 'heal')
