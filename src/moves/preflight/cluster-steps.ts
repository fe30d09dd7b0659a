import { standingOf } from '../../cluster/cilium/standing.ts'
import { nodesAgree, noMoveInPlace } from '../../cluster/cilium/standing-checks.ts'
import { datastoreReady, oneDatastore } from '../../cluster/datastore/checks.ts'
import { flannelOn, withoutFlannel } from '../../cluster/flannel/flags.ts'
import {
  containerdOwn,
  dataDirDefault,
  egressSelector,
  inventoryComplete,
  k3sInPath,
  k3sRunning,
  k3sVersion,
  kubeProxyMode,
  localApi,
  virtualAddresses,
} from '../../cluster/k3s/checks.ts'
import { clusterHealthy } from '../../cluster/k3s/cluster-health.ts'
import { containerdCanReturn, containerdUsesK3sFolders } from '../../cluster/k3s/containerd.ts'
import {
  agentFlags,
  flagsEditable,
  flagsInForce,
  flagsSupported,
  serverFlagsAgree,
} from '../../cluster/k3s/flag-checks.ts'
import { controllerOff } from '../../cluster/k3s/kube-router-checks.ts'
import { nodeIpSet } from '../../cluster/k3s/node-address.ts'
import { withoutKubeProxy } from '../../cluster/k3s/service-flags.ts'
import { noPolicyOpensWithRules } from '../../cluster/policies/checks.ts'
import { isBlocking } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type StepTable, withOptions } from '../../model/steps/declare.ts'
import { type Gate, preflightGate } from '../../model/steps/step.ts'
import { backendKnown, familiesKnown } from './flannel-checks.ts'
import { apiPaths, type Goal, goal, goalAmong, timed } from './goal.ts'
import { filesLeftAlone, killallUnused, networkdKeepsRoutes, noAutomaticUpgrades } from './host-checks.ts'
import { idleFlags } from './uplink.ts'

const ifLeftOut: Record<Goal, string> = {
  cilium: 'A node that the inventory lacks would keep flannel.',
  flannel: 'A node that the inventory lacks would keep Cilium.',
  routing: 'A node that the inventory lacks would stay in the old routing mode, cut off from the others.',
  services: 'A node that the inventory lacks would lose its Services.',
  purge: 'A node that the inventory lacks keeps its rules.',
  recovery: 'A node that the inventory lacks keeps what Cilium left there.',
  stuck:
    "Pods on a node that the inventory lacks are not touched. Take a node that doesn't answer out of the inventory: every node in the inventory must answer.",
}

const k3sCanStop = (facts: Facts) => [oneDatastore(facts), ...dataDirDefault(facts)]
const flagsSettled = (facts: Facts) => [...serverFlagsAgree(facts), ...flagsInForce(facts), ...agentFlags(facts)]

const k3sFor = (inventory: Inventory) =>
  ({
    cilium: {
      reads: ['unit', 'k3s', 'host', 'network', 'kube', 'containerd', 'etcd'],
      check: (facts) => [
        ...k3sCanStop(facts),
        ...flagsSupported(facts, [...inventory.k3s.harmlessFlags, ...idleFlags(facts)]),
        ...flagsEditable(facts, () => withoutFlannel),
        ...k3sInPath(facts),
        ...backendKnown(facts, inventory.cilium.move),
        ...familiesKnown(facts, inventory.cilium.move),
        ...kubeProxyMode(facts, inventory.cilium.move.kind !== 'restart' && inventory.cilium.wanted === undefined),
        ...flagsSettled(facts),
        ...containerdOwn(facts),
        ...containerdUsesK3sFolders(facts),
        ...egressSelector(facts),
        ...k3sVersion(facts),
      ],
    },
    flannel: {
      reads: ['unit', 'k3s', 'host', 'network', 'kube', 'containerd', 'etcd'],
      check: (facts) => [
        ...k3sCanStop(facts),
        ...flagsEditable(facts, (server) => flannelOn.wanted(facts, server)),
        ...flagsSettled(facts),
        ...containerdOwn(facts),
        ...containerdCanReturn(facts),
      ],
    },
    services: {
      reads: ['unit', 'k3s', 'host', 'network', 'kube', 'etcd'],
      check: (facts) => [
        ...k3sCanStop(facts),
        ...flagsSupported(facts, [...inventory.k3s.harmlessFlags, ...idleFlags(facts)]),
        ...flagsEditable(facts, () => withoutKubeProxy),
        ...kubeProxyMode(facts),
        ...flagsSettled(facts),
      ],
    },
    recovery: {
      reads: ['unit', 'k3s', 'host', 'network', 'kube', 'etcd'],
      check: (facts) => [
        oneDatastore(facts),
        ...dataDirDefault(facts),
        ...serverFlagsAgree(facts),
        ...agentFlags(facts),
      ],
    },
  }) satisfies Partial<Record<Goal, Pick<Gate, 'reads' | 'check'>>>

export const clusterChecks = {
  'inventory-complete': withOptions({ goal }, ({ inventory, goal }) =>
    timed(
      goal,
      preflightGate({
        title: 'The inventory and the cluster agree',
        why: ifLeftOut[goal],
        reads: ['kube', 'k3s', 'handover'],
        check: (facts) => [
          ...inventoryComplete(facts, inventory, goal === 'stuck' ? 'warns' : 'blocks'),
          ...(goal === 'cilium' || goal === 'stuck' || (goal === 'flannel' && standingOf(facts).state === 'commit')
            ? []
            : noMoveInPlace(facts)),
          ...(goal === 'cilium' || goal === 'services' ? nodesAgree(facts) : []),
        ],
      }),
    ),
  ),

  'cluster-whole': withOptions({ goal }, ({ goal }) =>
    preflightGate({
      title: 'The cluster is healthy',
      why: `If something is broken already, you can't tell later whether the ${goal === 'cilium' ? 'move' : 'change'} broke it.`,
      reads: goal === 'cilium' ? ['etcd', 'kube', 'unit', 'k3s', 'host'] : ['etcd', 'kube'],
      check: (facts) => [
        ...(goal === 'cilium' ? k3sRunning(facts) : []),
        ...clusterHealthy(facts),
        ...(goal === 'purge' ? [] : datastoreReady(facts)),
      ],
    }),
  ),

  /** In place of cluster-whole, where Cilium may be what is broken. */
  'control-plane-whole': withOptions({ goal: goalAmong(['flannel', 'routing']) }, ({ goal }) =>
    preflightGate({
      title: 'The control plane is healthy, and every node sends heartbeats',
      why:
        goal === 'flannel'
          ? 'The run stops and starts K3s on the servers. Nodes need not be Ready, because Cilium may be why they are not.'
          : 'This runbook needs only the control plane and the nodes. It repairs the rest.',
      reads: ['etcd', 'kube'],
      check: (facts) => [
        ...clusterHealthy(facts, { nodesReady: false }),
        ...(goal === 'flannel' ? datastoreReady(facts) : []),
      ],
    }),
  ),

  'k3s-as-expected': withOptions(
    { goal: goalAmong(['cilium', 'flannel', 'services', 'recovery']).default('cilium') },
    (given) =>
      timed(
        given.goal,
        preflightGate({
          title: 'K3s is set up as this runbook expects',
          why: 'For each flag, the run edits the file whose value K3s uses.',
          ...k3sFor(given.inventory)[given.goal],
        }),
      ),
  ),

  'flags-known': preflightGate({
    title: 'It is clear whether K3s runs kube-proxy',
    why: 'Cilium must replace kube-proxy if K3s runs without it.',
    reads: ['k3s', 'kube'],
    check: (facts) => [...serverFlagsAgree(facts), ...flagsInForce(facts)],
  }),

  'controller-off': preflightGate({
    title: "Nothing writes kube-router's rules now",
    why: 'If kube-router still runs, its rules enforce your policies, and must stay.',
    reads: ['k3s', 'kube', 'netfilter'],
    check(facts) {
      const found = [...controllerOff(facts), ...flagsInForce(facts)]
      return found.some(isBlocking) ? found : [...found, ...noPolicyOpensWithRules(facts)]
    },
  }),

  'api-found': ({ inventory }) =>
    preflightGate({
      title: 'Every node reaches the API and keeps its address',
      why: 'Without the API no Cilium agent starts, and without a Cilium agent no pod starts.',
      reads: ['k3s', 'kube', 'network', 'host', 'upkeep', ...apiPaths(inventory)],
      check: (facts) => [...localApi(facts, inventory), ...nodeIpSet(facts), ...virtualAddresses(facts)],
    }),

  'nobody-interferes': withOptions({ goal }, ({ goal }) =>
    preflightGate({
      title: 'Nothing else changes the cluster during the run',
      why: 'An upgrade or a GitOps tool in the middle of the run would undo or break the move.',
      reads: ['upkeep', 'host', 'kube', 'obstacles'],
      check: (facts) => [
        ...(goal === 'cilium' ? [...networkdKeepsRoutes(facts), ...killallUnused(facts)] : []),
        ...noAutomaticUpgrades(facts),
        ...filesLeftAlone(facts),
      ],
    }),
  ),
} satisfies StepTable
