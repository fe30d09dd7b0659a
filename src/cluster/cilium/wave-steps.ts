/** Nodes moved to Cilium wave by wave while both networks run: each pod restarts once, and nothing else is interrupted. */
import { bind } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../facts/facts.ts'
import { flannelRuns } from '../flannel/flags.ts'
import { guardedRules } from '../guard/steps.ts'
import { clusterHealthy } from '../k3s/cluster-health.ts'
import { egressFromFlannelClosed } from '../kube-router/egress-closed.ts'
import { removeKubeRouterRules } from '../kube-router/steps.ts'
import { netfilterPurged } from '../netfilter/purge.ts'
import { nodeCordoned } from '../pods/node-cordoned.ts'
import { movePodsBackOnRollback, recreatePods } from '../pods/steps.ts'
import { connectivityKept, connectivityWithin } from '../probes/connectivity.ts'
import { all, type Change, type Gate, minutes, phase } from '../steps/step.ts'
import { guardedAgents } from './guarded-steps.ts'
import { nodeOnCilium } from './node-on-cilium.ts'
import { podsOnCilium } from './pod-checks.ts'
import type { PoliciesMeanwhile } from './values.ts'

const largestWave = 4
/** How long one wave takes, for the plan's announcement. */
const waveMs = 45_000

/**
 * The nodes in the order in which they move: the canary alone, then twice as many each time, agents before servers, the
 * lifeboat alone at the end. Never more servers at once than etcd can do without.
 */
export function waves({ nodes, canary, lifeboat }: Inventory): string[][] {
  const servers = nodes.filter(({ role }) => role === 'server').length
  const spare = Math.max(1, Math.floor((servers - 1) / 2))
  const found: string[][] = [[canary]]
  for (const role of ['agent', 'server'] as const) {
    const rest = nodes.filter((node) => node.role === role && node.name !== canary && node.name !== lifeboat)
    while (rest.length > 0) {
      const size = Math.min(2 ** found.length, largestWave, role === 'server' ? spare : largestWave)
      found.push(rest.splice(0, size).map(({ name }) => name))
    }
  }
  return canary === lifeboat ? found : [...found, [lifeboat]]
}

interface Wave {
  nodes: readonly string[]
  /** From 1. */
  number: number
  /** Number of waves. */
  total: number
  /**
   * closed: kube-router's remaining rules guard flannel's pods, and Cilium guards its own. Neither knows the sender of a packet
   * from the other network (docs/facts/cilium.md#traffic-between-both-networks), so a pod that a policy selects refuses such packets.
   */
  policies: PoliciesMeanwhile
}

const present = (names: readonly string[]) => (facts: Facts) => names.filter((name) => facts.nodes[name] !== undefined)

/** With closed policies, before the first pod moves. */
export const closeEgress = (inventory: Inventory): Change => ({
  kind: 'change',
  id: 'egress-closed',
  title: 'Keep pods with restricted egress away from pods that have moved',
  why: "kube-router's frozen rules would do it, but Cilium's rules come first and accept all traffic to Cilium's own link.",
  operation: bind(egressFromFlannelClosed, () => ({ podCidr: inventory.cilium.podCidr })),
  targets: all,
  order: 'parallel',
  risk: 'none: no pod is on Cilium yet',
  timeoutMs: minutes(1),
  when: flannelRuns,
})

const cordon = (number: number, names: readonly string[]): Change => ({
  kind: 'change',
  id: `cordon-${number}`,
  title: 'Cordon the nodes of this wave',
  why: 'A pod that is scheduled meanwhile could start on either network.',
  operation: bind(nodeCordoned, () => true),
  targets: present(names),
  order: 'parallel',
  risk: 'none for running pods',
  timeoutMs: minutes(1),
  when: flannelRuns,
})

const uncordon = (number: number, names: readonly string[]): Change => ({
  ...cordon(number, names),
  id: `uncordon-${number}`,
  title: 'Uncordon the nodes of this wave',
  why: 'New pods start on Cilium.',
  operation: bind(nodeCordoned, () => false),
  risk: 'none',
})

const giveToCilium = ({ nodes, number, total, policies }: Wave): Change =>
  guardedAgents(
    {
      kind: 'change',
      id: `on-cilium-${number}`,
      title: 'Switch the nodes of this wave to Cilium for new pods',
      why: "Cilium's agent restarts and writes the CNI configuration that new pods use.",
      operation: bind(nodeOnCilium, () => undefined),
      targets: present(nodes),
      order: 'parallel',
      risk: 'none for running pods; an agent that crashes could cut its node off',
      timeoutMs: minutes(10),
      takesMs: 15_000,
      ...(policies === 'closed' && number === 1
        ? {
            outage: {
              what: 'connections between pods on flannel and pods on Cilium, if a policy selects one of them. This includes DNS',
              expectedMs: total * waveMs,
            },
          }
        : {}),
      when: flannelRuns,
    },
    // On rollback, the steps that installed it come later.
    () => 'left',
  )

/** Measured: 7 to 15 s (docs/facts/measurements.md). */
const restartMs = 20_000

const recreatePodsOf = (inventory: Inventory, { nodes, number, policies }: Wave): Change => {
  const recreate = recreatePods(inventory, restartMs, policies === 'open' ? 'connected' : 'apart')
  return {
    ...recreate,
    id: `pods-${number}`,
    title: 'Recreate every pod of the wave in place, DNS first',
    why: `${recreate.why} To honour PodDisruptionBudgets, first run in another terminal: kubectl drain --ignore-daemonsets ${nodes.join(' ')}. Pods that stay are recreated.`,
    targets: present(nodes),
    // Nodes that move together could restart all replicas of a workload at once. With closed policies they must: a pod may be
    // ready only when it reaches pods of the other nodes again.
    order: policies === 'open' ? 'serial' : 'parallel',
    outage: { what: `each pod of ${nodes.join(', ')}, while it restarts`, expectedMs: restartMs },
    checkedAgainBy: `moved-${number}`,
  }
}

/** With closed policies, when all pods of a wave are on Cilium, which enforces their policies. */
const removeKubeRouterRulesOf = ({ nodes, number }: Wave): Change => {
  const { exposure: _, ...remove } = removeKubeRouterRules
  return {
    ...remove,
    id: `kube-router-rules-${number}`,
    title: "Remove kube-router's frozen rules and sets from the nodes of this wave",
    why: "Cilium enforces their policies now, and kube-router's rules mistake marks on Cilium's packets for their own.",
    targets: present(nodes),
    risk: 'on rollback, pods of these nodes are open from their return to flannel until the policy controller runs again',
  }
}

/** Not undone: pods that return to flannel have other addresses. */
const openEgressOf = ({ nodes, number }: Wave): Change =>
  guardedRules({
    kind: 'change',
    id: `egress-open-${number}`,
    title: 'Remove the rules that kept pods of this wave away from moved pods',
    why: 'These pods have moved too, and Cilium enforces their policies.',
    operation: bind({ ...netfilterPurged, undo: { notNeeded: 'no pod has these addresses now' } }, () => ({
      owner: 'cni-migrate' as const,
    })),
    targets: present(nodes),
    order: 'parallel',
    risk: 'none',
    checkedAgainBy: 'leftovers-gone',
    timeoutMs: minutes(2),
  })

const moved = ({ cilium: { podCidr, tunnelPort } }: Inventory, { nodes, number, policies }: Wave): Gate => ({
  kind: 'gate',
  id: `moved-${number}`,
  title: `Every pod of the wave is on Cilium, and connections that worked before work now, ${policies === 'closed' ? 'within each network' : 'across both networks'}`,
  why: 'Each pod is checked, and new connections are opened both ways from inside pods.',
  reads: ['kube', 'sandboxes', 'network', 'etcd', 'reachability'],
  check: (facts, records) => [
    ...podsOnCilium(facts, podCidr, tunnelPort, nodes),
    ...clusterHealthy(facts),
    ...(policies === 'closed'
      ? connectivityWithin(records.before ?? null, facts, podCidr)
      : connectivityKept(records.before ?? null, facts, 'warns')),
  ],
  timeoutMs: minutes(5),
})

/** One wave of nodes with all their pods, moved and proved before the next wave begins. */
export function movePhase(inventory: Inventory, initial: Facts, wave: Wave) {
  const { nodes, number, policies } = wave
  // A node that was cordoned before stays cordoned.
  const open = nodes.filter((name) => !initial.kube.nodes.find((node) => node.name === name)?.unschedulable)
  return phase(`move-${number}`, `Move ${nodes.join(', ')}`, [
    cordon(number, open),
    { ...movePodsBackOnRollback, id: `pods-way-back-${number}`, targets: present(nodes) },
    giveToCilium(wave),
    recreatePodsOf(inventory, wave),
    ...(policies === 'closed' ? [removeKubeRouterRulesOf(wave), openEgressOf(wave)] : []),
    moved(inventory, wave),
    uncordon(number, open),
  ])
}
