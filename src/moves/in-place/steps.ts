/** Running pods go from flannel to Cilium, with their interfaces and addresses (docs/design.md#the-move-in-place). */

import { keepingLast } from '../../base/cached.ts'
import { agentsHealthy } from '../../cluster/cilium/agent-checks.ts'
import { isMigrated } from '../../cluster/cilium/standing.ts'
import { keeperGone, lacksKeeper, ofKeeper, onNode } from '../../cluster/cilium/traces.ts'
import { ipv6PodRange } from '../../cluster/flannel/network.ts'
import { whilePodsChange } from '../../cluster/pods/starting.ts'
import { bind } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type PlanningContext, type StepTable, withTraits } from '../../model/steps/declare.ts'
import { all, minutes, onCluster, onEveryNode } from '../../model/steps/step.ts'
import type { Traits } from '../../model/steps/traits.ts'
import { podsAdopted } from './adopted.ts'
import { committed } from './committed.ts'
import { decisionGone, decisionMade } from './decision.ts'
import { layoutsOf } from './layout.ts'
import { movedPodsAlike, podsRepaired } from './moved-pods.ts'
import { holdMs } from './pace.ts'
import { policyMapsAgree } from './policy-proof.ts'
import { endpointsReady, keepersWork, tunnelsPassLargePackets } from './proof.ts'
import { releaseSupportsSwitch, roomForFlannel } from './release-proof.ts'
import { releaseTried } from './release-tried.ts'
import { standingBy, standingByWithoutFlannel, stoodDown } from './standby.ts'
import { switched } from './switched.ts'

/** The nodes are those of the plan: after the commit, K3s names no backend, and another folder for plugins. */
function layout({ inventory, facts: planned }: PlanningContext) {
  const layouts = keepingLast((facts: Facts) => layoutsOf({ ...facts, nodes: planned.nodes }, inventory))
  return (facts: Facts, node: string) => layouts(facts)(node)
}

const differences = [
  'denied connections and pings time out instead of being refused',
  'pods lose multicast, broadcast and fragmented pings',
  'pods see other source addresses and accept larger packets',
]
const differencesOfIpv6 = [
  "large IPv6 packets are no longer limited by flannel's smaller MTU",
  'UDP to a host port at ::1 reaches its pod',
]

const needsKeeper = onNode((node) => Boolean(node.handover) || lacksKeeper(node))
const hasSwitched = ofKeeper((one) => one.committed || [one.network, one.decision].includes('cilium'))

const ofKeeperStep: Traits = {
  remains: ({ handover }) => Boolean(handover),
  trace: ofKeeper(() => true),
  traceInRollback: needsKeeper,
}

const ofCommit: Traits = {
  undoneIn: 'commit',
  remains: ({ handover }) => handover?.committed,
  trace: ofKeeper(({ committed }) => committed),
  traceInRollback: onNode((node) => node.handover?.committed || lacksKeeper(node)),
}

const ofKeeperGone: Traits = { undoneIn: 'keeper', trace: keeperGone, traceInRollback: onNode(lacksKeeper) }

export const handoverSteps = {
  decision: {
    ...onCluster,
    title: 'Record in the cluster that the pods use flannel',
    why: 'Every node reads from this record which network to use, even if your machine is disconnected.',
    operation: bind(decisionMade, () => undefined),
    undoneIn: 'decision',
    // A node that returns learns from it that flannel carries the pods.
    undoWhileDown: 'waits',
    risk: 'none',
    timeoutMs: minutes(1),
  },

  keeper: withTraits(ofKeeperStep, (context) => ({
    ...onEveryNode,
    title: "Start a service on each node that keeps the pods' routes on flannel",
    why: "Cilium's agent writes routes for the same addresses. If migrate does not confirm the switch to Cilium, the service also switches its node back to flannel.",
    operation: bind(isMigrated(context.facts) ? standingByWithoutFlannel : standingBy, layout(context)),
    undoWhileDown: 'goes-on',
    risk: 'none: packets take the same routes as before',
    // Each node may be sent the program, all through this machine's line.
    timeoutMs: minutes(10),
  })),

  'room-for-flannel': {
    kind: 'gate',
    title: 'Cilium will handle no packet before the switch',
    why: "The tc filter of migrate must run before Cilium's program, or a pod would be on Cilium as soon as it has an endpoint.",
    reads: ['kube', 'network', 'handover'],
    check: roomForFlannel,
    // An agent is ready before it has compiled its programs. `adopt` waits as long for those of the pods.
    timeoutMs: minutes(10),
  },

  adopt: {
    ...onEveryNode,
    title: 'Give every running pod a Cilium endpoint',
    why: 'Cilium then knows each pod and its policies. All pods still use flannel.',
    operation: bind(podsAdopted, () => undefined),
    effects: ['adopts-pods'],
    trace: ofKeeper(
      ({ adoptsPods, committed, unbridged, bridged }) =>
        adoptsPods || committed || unbridged !== undefined || bridged.some((link) => link.startsWith('lxc')),
    ),
    traceInRollback: needsKeeper,
    risk: "with Linux before 6.2, each pod's interface is down for a millisecond",
    timeoutMs: minutes(10),
    takesMs: 10_000,
  },

  'release-tried': {
    ...onEveryNode,
    title: 'Check that this release of Cilium supports the switch',
    why: "The switch to Cilium relies on Cilium's connection table, list of endpoints and eBPF programs. Each release can change them.",
    operation: bind(releaseTried, () => undefined),
    risk: 'none: no packet is sent',
    timeoutMs: minutes(5),
    takesMs: 2_000,
  },

  proved: ({ inventory }) => ({
    kind: 'gate',
    title: 'Cilium is ready to take over every pod',
    why: 'Endpoints, policy maps and tunnels are checked before a packet depends on them.',
    isPrecondition: true,
    reads: ['kube', 'network', 'endpoints', 'handover', 'moved'],
    check: (facts) => [
      ...whilePodsChange(facts, [
        ...agentsHealthy(facts, inventory.cilium.tunnelPort),
        ...keepersWork(facts),
        ...endpointsReady(facts),
        ...movedPodsAlike(facts),
        policyMapsAgree(facts),
      ]),
      // The nodes have saved these results, so no wait changes them.
      ...releaseSupportsSwitch(facts),
      ...whilePodsChange(facts, tunnelsPassLargePackets(facts, inventory.cilium.tunnelPort)),
    ],
    timeoutMs: minutes(5),
  }),

  switch: {
    ...onCluster,
    title: 'Switch all nodes to Cilium at the same moment',
    why: 'flannel and kube-router stay ready as a fallback, and K3s is not touched. A rollback switches back in seconds.',
    operation: bind(switched, () => undefined),
    undoneIn: 'switch',
    trace: (seen) => all(seen.facts).some((name) => hasSwitched(seen, name)),
    effects: ['switches-pods'],
    undoEffects: () => ['switches-back'],
    risk: "if Cilium drops traffic that worked on flannel, that traffic is lost until migrate's probes notice and the nodes switch back",
    outage: {
      what: 'packets between nodes. Open TCP connections survive, except those through a Service or NodePort that are less than a second old, and those of a pod to itself through a Service, or to a NodePort with externalTrafficPolicy: Local',
      expectedMs: 500,
    },
    afterwards: (facts) =>
      `${[...differences, ...(ipv6PodRange(facts) ? differencesOfIpv6 : [])].join('; ')}: docs/traffic.md`,
    guard: (facts) => ({
      targets: all(facts),
      timeMs: holdMs.most,
      does: 'switches back to flannel, unless all nodes have switched and the probes pass',
    }),
    timeoutMs: minutes(5),
    takesMs: 5_000,
  },

  commit: withTraits(ofCommit, ({ facts }) => ({
    ...onEveryNode,
    title: 'End the trial: the nodes stay on Cilium',
    why: 'The next steps remove flannel. To test Cilium for longer, stop here.',
    operation: bind(committed(facts), () => undefined),
    effects: ['ends-trial'],
    undoEffects: () => ['undoes-commit'],
    risk: 'you can no longer switch back to flannel within seconds',
    pointOfNoReturn: 'a rollback takes minutes and restarts K3s on every node, but no pod',
    timeoutMs: minutes(10),
  })),

  'keeper-gone': withTraits(ofKeeperGone, (context) => ({
    ...onEveryNode,
    title: "Remove the service cni-migrate-handover, which maintained the pods' routes, and its files",
    why: "Cilium's own routes now do the same job.",
    operation: bind(stoodDown, layout(context)),
    risk: 'none',
    // Its undo sends the program again.
    timeoutMs: minutes(10),
  })),

  'decision-gone': {
    ...onCluster,
    title: 'Remove the record of which network the pods use',
    why: 'No node reads that record any more.',
    operation: bind(decisionGone, () => undefined),
    undoneIn: 'marks',
    traceInRollback: ({ facts }) => facts.installation?.decision === null,
    undoNeeds: 'api',
    risk: 'none',
    timeoutMs: minutes(1),
  },

  'pods-mended': {
    ...onEveryNode,
    title: 'Give the moved pods the same MTU and routes as new pods',
    why: "Up to its version 0.6.0, migrate left these pods with flannel's smaller MTU, so they lose large UDP packets.",
    operation: bind(podsRepaired, () => undefined),
    risk: 'none: no pod restarts, and connections stay open',
    timeoutMs: minutes(5),
    takesMs: 5_000,
  },
} satisfies StepTable
