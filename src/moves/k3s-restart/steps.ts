/**
 * K3s stopped on every node, its flags changed, and all of it started again: one announced outage of the control plane.
 */

import { z } from 'zod'
import { membersUp, stopsTheApi } from '../../cluster/datastore/health.ts'
import { flannelOff, flannelOn } from '../../cluster/flannel/flags.ts'
import { clusterHealthy, controlPlaneHealthy } from '../../cluster/k3s/cluster-health.ts'
import { flagsInForce } from '../../cluster/k3s/flag-checks.ts'
import { k3sFlags } from '../../cluster/k3s/flags.ts'
import { bind } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { rollbackOnly, type StepTable, withOptions } from '../../model/steps/declare.ts'
import { minutes, onCluster, onNodes } from '../../model/steps/step.ts'
import { clusterReadyOnRollback, k3sStarted, k3sStopped } from './stop-start-restart.ts'

/** From the inventory, which pre-flight compares with the cluster: a node that is unreachable keeps its steps. */
const named = ({ nodes }: Inventory, role: 'server' | 'agent') =>
  nodes.filter((node) => node.role === role).map(({ name }) => name)

/** The lifeboat is stopped last. */
const serversOf = (inventory: Inventory) => [
  ...named(inventory, 'server').filter((name) => name !== inventory.lifeboat),
  inventory.lifeboat,
]

const isAlone = (inventory: Inventory) => serversOf(inventory).length === 1

const allVote = membersUp((count) => `${count} of ${count}`)

const flannel = z
  .enum(['off', 'on'])
  .default('off')
  .transform((state) => (state === 'off' ? flannelOff : flannelOn))
  .describe('Whether the run turns flannel and the policy controller `off` or `on` in K3s.')

const ready = z
  .boolean()
  .default(true)
  .describe('Whether the nodes must be Ready. Set `false` if the nodes have no CNI at this point of the run.')

export const k3sSteps = {
  'cluster-way-back': withOptions({ flannel }, ({ flannel: { when } }) =>
    rollbackOnly({
      title: 'wait until the cluster is healthy',
      why: 'Pods can move back only when the control plane answers.',
      operation: clusterReadyOnRollback,
      ...onCluster,
      timeoutMs: minutes(10),
      when,
    }),
  ),

  'stop-agents': withOptions({ flannel }, ({ inventory, flannel: { when, flannel } }) => ({
    // The way to flannel is for a cluster whose traffic is broken, too.
    ...(!flannel && { checksFirst: true }),
    ...onNodes(() => named(inventory, 'agent')),
    title: 'Stop K3s on the agents',
    why: 'K3s agents read the new flags only when they start.',
    operation: bind(k3sStopped, () => undefined),
    effects: ['stops-k3s', 'restarts-k3s'],
    undoWhileDown: 'goes-on',
    risk: 'pods keep running; no new pod starts there',
    timeoutMs: minutes(3),
    when,
    availability: allVote,
  })),

  'stop-servers': withOptions({ flannel }, ({ inventory, facts, flannel: { when, flannel } }) => ({
    kind: 'change',
    ...(!flannel && named(inventory, 'agent').length === 0 && { checksFirst: true }),
    title: isAlone(inventory)
      ? 'Stop K3s on the server'
      : 'Stop K3s on the servers, one after the other, the lifeboat last',
    why: 'Flannel and kube-router run inside the k3s process. Both can be switched on or off only for the whole cluster.',
    operation: bind(k3sStopped, () => undefined),
    effects: ['stops-k3s', 'restarts-k3s'],
    undoWhileDown: 'goes-on',
    targets: () => serversOf(inventory),
    order: 'serial',
    risk: 'the control plane is down until K3s starts again',
    timeoutMs: minutes(3),
    takesMs: 2_000,
    when,
    // One outage, announced where it begins. It ends when start-servers is through.
    outage: {
      what: 'the Kubernetes API and everything that needs it; running pods still talk to each other',
      // docs/measurements.md#other-moves
      expectedMs: 90_000,
      lasts: {
        targets: stopsTheApi(facts, serversOf(inventory).length),
        until: 'servers-settled',
        wayBack: { from: 'start-servers', until: 'cluster-way-back' },
      },
    },
    availability: membersUp((count) => `0 of ${count} at its end (announced outage)`),
  })),

  flags: withOptions({ flannel }, { undoneIn: 'flags' }, ({ inventory, flannel: { title, wanted, flannel } }) => ({
    ...onNodes(() => serversOf(inventory)),
    title,
    why: 'Flags go into a drop-in file, which takes precedence; an argument of K3s is edited in the unit. Agents need no change.',
    operation: bind(k3sFlags, (facts, server) => ({ flags: wanted(facts, server) })),
    effects: ['edits-flags', flannel ? 'starts-flannel' : 'ends-flannel'],
    undoEffects: () => ['restores-flags', 'restarts-k3s'],
    // An agent takes its flags from the servers when it returns. A server would start with the new ones.
    undoWhileDown: 'all-or-none',
    risk: 'none until K3s starts',
    timeoutMs: minutes(2),
    availability: membersUp((count) => `0 of ${count} (announced outage)`),
  })),

  'start-servers': withOptions({ flannel }, ({ inventory, flannel: { flannel } }) => ({
    ...onNodes(() => serversOf(inventory)),
    ...(isAlone(inventory)
      ? {
          title: 'Start K3s on the server',
          why: 'K3s reads the new flags when it starts.',
          risk: 'the server may not come up: repair it and resume, or roll back',
        }
      : {
          title: 'Start K3s on the servers, seconds apart',
          why: 'A server may be ready only when a second one is up, so the run starts all servers before it waits for any. If servers start at the same moment, they can wait half a minute for each other.',
          risk: 'a server may not come up. The run waits for all: repair the server, then resume',
        }),
    operation: bind(k3sStarted, () => ({ flannel })),
    timeoutMs: minutes(5),
    takesMs: 20_000,
    availability: membersUp((count) => `0, then ${count} of ${count}`),
  })),

  'servers-settled': withOptions({ flannel }, ({ flannel: { when } }) => ({
    kind: 'gate',
    title: 'The datastore and the control plane are healthy',
    why: 'After a restart "Ready" may be stale. Leases and heartbeats are not.',
    reads: ['etcd', 'kube'],
    check: controlPlaneHealthy,
    timeoutMs: minutes(5),
    when,
  })),

  'start-agents': withOptions({ flannel }, ({ inventory, flannel: { flannel } }) => ({
    ...onNodes(() => named(inventory, 'agent')),
    title: 'Start K3s on the agents',
    why: 'The agents start after all servers, because an agent takes its settings from any server that answers.',
    operation: bind(k3sStarted, () => ({ flannel })),
    risk: 'none for running pods',
    timeoutMs: minutes(5),
    takesMs: 10_000,
    availability: allVote,
  })),

  'nodes-heard': withOptions({ flannel, ready }, ({ flannel: { when }, ready }) => ({
    kind: 'gate',
    title: 'Every node sends heartbeats, and K3s runs with its new flags',
    why: 'After a restart "Ready" may be stale. Leases and heartbeats are not.',
    reads: ['etcd', 'kube', 'k3s'],
    // A node that was switched off and on meanwhile may have started when only some of the flags were set.
    check: (facts) => [...clusterHealthy(facts, { nodesReady: ready }), ...flagsInForce(facts)],
    timeoutMs: minutes(5),
    when,
  })),
} satisfies StepTable
