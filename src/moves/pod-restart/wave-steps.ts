import { guardedRules } from '../../changes/cleanup/guarded-steps.ts'
import { purgedForGood } from '../../changes/cleanup/purge.ts'
import { guardedAgents } from '../../changes/release/guarded-steps.ts'
import { podsOnCilium } from '../../cluster/cilium/carried-pods.ts'
import { flannelRuns } from '../../cluster/flannel/flags.ts'
import { clusterHealthy } from '../../cluster/k3s/cluster-health.ts'
import { nodeCordoned } from '../../cluster/pods/node-cordoned.ts'
import { whilePodsChange } from '../../cluster/pods/starting.ts'
import { bind } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import { announcements } from '../../model/steps/announcements.ts'
import {
  nodesFor,
  type PlanningContext,
  policies,
  type StepTable,
  type Wave,
  wave,
  withOptions,
} from '../../model/steps/declare.ts'
import { minutes, onEveryNode, onNodes } from '../../model/steps/step.ts'
import { waves } from '../../model/steps/waves.ts'
import { trafficGate } from '../../traffic/waiting.ts'
import { egressFromFlannelClosed } from './egress-closed.ts'
import { nodeOnCilium } from './node-on-cilium.ts'

/** How long one wave takes, for the plan's announcement. */
const waveMs = 45_000

/** A node that was cordoned before the run stays cordoned. */
function cordoning({ inventory, facts, wave }: PlanningContext & { wave: Wave }, { cordoned }: { cordoned: boolean }) {
  const nodes = wave.nodes.filter((name) => !facts.kube.nodes.find((node) => node.name === name)?.unschedulable)
  return {
    ...onNodes(nodesFor({ inventory, wave: { ...wave, nodes } })),
    operation: bind(nodeCordoned, () => cordoned),
    timeoutMs: minutes(1),
    when: flannelRuns,
  } as const
}

/**
 * With closed policies, kube-router's remaining rules guard flannel's pods, and Cilium guards its own. Neither knows the sender of
 * a packet from the other network, so a pod that a policy selects refuses it.
 */
const networksApart = (inventory: Inventory) => ({
  what: announcements['networks-apart'],
  expectedMs: waves({ inventory }).length * waveMs,
})

export const waveSteps = {
  /** With closed policies, before the first pod moves. */
  'egress-closed': ({ inventory }) => ({
    ...onEveryNode,
    title: 'Block pods with restricted egress from reaching pods that have moved to Cilium',
    why: "kube-router's stale rules would block these connections, but Cilium's rules come first and accept all traffic to Cilium's own interface.",
    operation: bind(egressFromFlannelClosed, () => ({ podCidr: inventory.cilium.podCidr })),
    risk: 'none: no pod is on Cilium yet',
    timeoutMs: minutes(1),
    when: flannelRuns,
  }),

  cordon: withOptions({ wave }, (given) => ({
    ...cordoning(given, { cordoned: true }),
    title: 'Cordon the nodes of this wave',
    why: 'A pod that is scheduled while its node moves could start on either network.',
    risk: 'none for running pods',
  })),

  'on-cilium': withOptions({ wave, policies }, (given) =>
    guardedAgents(
      {
        ...onNodes(nodesFor(given)),
        title: 'Switch the nodes of this wave to Cilium for new pods',
        why: "Cilium's agent restarts and writes the CNI configuration that new pods use.",
        operation: bind(nodeOnCilium, () => undefined),
        effects: ['moves-node-by-node'],
        risk: 'none for running pods; a Cilium agent that crashes could cut its node off the network',
        timeoutMs: minutes(10),
        takesMs: 15_000,
        ...(given.policies === 'closed' && given.wave.number === 1 ? { outage: networksApart(given.inventory) } : {}),
        when: flannelRuns,
      },
      // On rollback, the steps that installed it come later.
      () => 'left',
    ),
  ),

  /** Not undone: pods that return to flannel have other addresses. */
  'egress-open': withOptions({ wave }, (given) =>
    guardedRules({
      ...onNodes(nodesFor(given)),
      title: 'Remove the rules that blocked pods of this wave from reaching pods on Cilium',
      why: 'The pods of this wave are on Cilium too now, and Cilium enforces their policies.',
      operation: purgedForGood('cni-migrate', 'no pod has these addresses now'),
      risk: 'none',
      checkedAgainBy: 'leftovers-gone',
      timeoutMs: minutes(2),
    }),
  ),

  moved: withOptions({ wave, policies }, ({ inventory, wave, policies }) => {
    const [{ move, tunnelPort }, gate] = [inventory.cilium, trafficGate(inventory, wave.nodes)]
    return {
      ...gate,
      title: `Every pod of the wave is on Cilium, and connections that worked before work now, ${policies === 'closed' ? 'within each network' : 'across both networks'}`,
      why: 'Each pod is checked, and new connections are opened both ways from inside pods.',
      reads: [...gate.reads, 'etcd'],
      check: (facts, ...rest) => [
        ...whilePodsChange(facts, podsOnCilium(facts, move, tunnelPort, wave.nodes)),
        ...clusterHealthy(facts),
        ...gate.check(facts, ...rest),
      ],
      timeoutMs: minutes(5),
    }
  }),

  uncordon: withOptions({ wave }, (given) => ({
    ...cordoning(given, { cordoned: false }),
    title: 'Uncordon the nodes of this wave',
    why: 'New pods start on Cilium.',
    risk: 'none',
  })),
} satisfies StepTable
