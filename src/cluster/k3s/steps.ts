/**
 * K3s stopped on every node, its flags changed, and all of it started again: one announced outage of the control plane.
 */

import { bind, CLUSTER } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { membersUp, stopsTheApi } from '../datastore/health.ts'
import type { Facts } from '../facts/facts.ts'
import type { FlannelSwitch } from '../flannel/flags.ts'
import { type Change, type Gate, minutes } from '../steps/step.ts'
import { clusterHealthy, controlPlaneHealthy } from './cluster-health.ts'
import { flagsInForce } from './flag-checks.ts'
import { k3sFlags } from './flags.ts'
import { clusterReadyOnRollback, k3sStarted, k3sStopped } from './stop-start-restart.ts'

/** From the inventory, which pre-flight compares with the cluster: a node that is silent keeps its steps. */
const named = ({ nodes }: Inventory, role: 'server' | 'agent') =>
  nodes.filter((node) => node.role === role).map(({ name }) => name)

/** The lifeboat is stopped last. */
const serversOf = (inventory: Inventory) => [
  ...named(inventory, 'server').filter((name) => name !== inventory.lifeboat),
  inventory.lifeboat,
]

const isAlone = (inventory: Inventory) => serversOf(inventory).length === 1

const allVote = membersUp((count) => `${count} of ${count}`)

export const waitForClusterOnRollback = ({ when }: FlannelSwitch): Change => ({
  kind: 'change',
  id: 'cluster-way-back',
  title: 'On rollback: wait until the cluster is whole',
  why: 'Pods can move back only when the control plane answers.',
  operation: bind(clusterReadyOnRollback, () => undefined),
  targets: () => [CLUSTER],
  order: 'serial',
  risk: 'none: nothing happens now',
  timeoutMs: minutes(10),
  when,
})

export const stopAgents = (inventory: Inventory, { when }: FlannelSwitch): Change => ({
  kind: 'change',
  id: 'stop-agents',
  title: 'Stop K3s on the agents',
  why: 'They read the new flags only when they start.',
  operation: bind(k3sStopped, () => undefined),
  targets: () => named(inventory, 'agent'),
  order: 'parallel',
  risk: 'running pods go on; no new pod starts there',
  timeoutMs: minutes(3),
  when,
  membersUp: allVote,
})

export const stopServers = (inventory: Inventory, { when }: FlannelSwitch, facts: Facts): Change => ({
  kind: 'change',
  id: 'stop-servers',
  title: isAlone(inventory)
    ? 'Stop K3s on the server'
    : 'Stop K3s on the servers, one after the other, the lifeboat last',
  why: 'Flannel and kube-router run inside the k3s process. They can be switched only for the whole cluster.',
  operation: bind(k3sStopped, () => undefined),
  targets: () => serversOf(inventory),
  order: 'serial',
  risk: 'the control plane is down until K3s starts again',
  timeoutMs: minutes(3),
  takesMs: 2_000,
  when,
  // One outage, announced where it begins. It ends when start-servers is through.
  outage: {
    what: 'the Kubernetes API and everything that needs it; running pods still talk to each other',
    // Measured: 50 to 75 s, in a rollback 85 s (docs/facts/measurements.md).
    expectedMs: 90_000,
    lasts: {
      targets: stopsTheApi(facts, serversOf(inventory).length),
      until: 'servers-settled',
      wayBack: { from: 'start-servers', until: 'cluster-way-back' },
    },
  },
  membersUp: membersUp((count) => `0 of ${count} at its end (announced outage)`),
})

export const setFlags = (inventory: Inventory, { title, wanted }: FlannelSwitch): Change => ({
  kind: 'change',
  id: 'flags',
  title,
  why: 'Flags go into a drop-in that wins; an argument is edited in the unit. Agents need no change.',
  operation: bind(k3sFlags, (facts, server) => ({ flags: wanted(facts, server) })),
  targets: () => serversOf(inventory),
  order: 'parallel',
  risk: 'none until K3s starts',
  timeoutMs: minutes(2),
  membersUp: membersUp((count) => `0 of ${count} (announced outage)`),
})

export const startServers = (inventory: Inventory, { flannel }: FlannelSwitch): Change => ({
  kind: 'change',
  id: 'start-servers',
  ...(isAlone(inventory)
    ? {
        title: 'Start K3s on the server',
        why: 'It reads the new flags when it starts.',
        risk: 'the server may not come up: repair it and resume, or roll back',
      }
    : {
        title: 'Start K3s on the servers, seconds apart',
        why: 'A server may be ready only when a second one is up, so none is waited for alone. Started at the same moment, they can wait half a minute for each other.',
        risk: 'a server may not come up. The run waits for all: repair the server, then resume',
      }),
  operation: bind(k3sStarted, () => ({ flannel })),
  targets: () => serversOf(inventory),
  order: 'parallel',
  timeoutMs: minutes(5),
  takesMs: 20_000,
  membersUp: membersUp((count) => `0, then ${count} of ${count}`),
})

export const serversSettled = ({ when }: FlannelSwitch): Gate => ({
  kind: 'gate',
  id: 'servers-settled',
  title: 'The datastore and the control plane are healthy',
  why: 'After a restart "Ready" may be stale. Leases and heartbeats are not.',
  reads: ['etcd', 'kube'],
  check: controlPlaneHealthy,
  timeoutMs: minutes(5),
  when,
})

export const startAgents = (inventory: Inventory, { flannel }: FlannelSwitch): Change => ({
  kind: 'change',
  id: 'start-agents',
  title: 'Start K3s on the agents',
  why: 'After all servers, because an agent takes its settings from any server that answers.',
  operation: bind(k3sStarted, () => ({ flannel })),
  targets: () => named(inventory, 'agent'),
  order: 'parallel',
  risk: 'none for running pods',
  timeoutMs: minutes(5),
  takesMs: 10_000,
  membersUp: allVote,
})

/** @param ready whether the nodes have a CNI by then, and must be Ready */
export const nodesAlive = ({ when }: FlannelSwitch, ready: boolean): Gate => ({
  kind: 'gate',
  id: 'nodes-heard',
  title: 'Every node sends heartbeats, and K3s runs with its new flags',
  why: 'After a restart "Ready" may be stale. Leases and heartbeats are not.',
  reads: ['etcd', 'kube', 'k3s'],
  // A node that was switched off and on meanwhile may have started when only some of the flags were set.
  check: (facts) => [...clusterHealthy(facts, ready), ...flagsInForce(facts)],
  timeoutMs: minutes(5),
  when,
})
