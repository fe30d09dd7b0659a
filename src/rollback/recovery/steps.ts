import { nodesAnswer } from '../../changes/guard/checks.ts'
import { formerGuardsEnded } from '../../changes/guard/former-guards.ts'
import { manifestKeptAway } from '../../changes/release/ownership.ts'
import { agentErrors } from '../../cluster/cilium/agent-logs.ts'
import { isMigrated } from '../../cluster/cilium/standing.ts'
import { clusterHealthy, k3sRunning } from '../../cluster/k3s/cluster-health.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { bind, CLUSTER } from '../../engine/model.ts'
import { awaiting } from '../../engine/patience.ts'
import { atStart, judge } from '../../model/rules/judge.ts'
import {
  includeUnreachable,
  nodesFor,
  type PlanningContext,
  type StepTable,
  withOptions,
} from '../../model/steps/declare.ts'
import { about } from '../../model/steps/finding.ts'
import { minutes, onCluster, onNodes } from '../../model/steps/step.ts'
import { sandboxesElsewhere } from '../../moves/pod-restart/to-flannel.ts'
import { podsCanRestart } from '../../moves/preflight/pod-checks.ts'
import { volumesKeepWorking } from '../../moves/preflight/volume-checks.ts'
import { trafficGate } from '../../traffic/waiting.ts'
import { nothingNeedsCilium, withoutCiliumReads } from '../without-cilium.ts'
import { ciliumAgentsRemoved, ciliumReleaseDeleted, ciliumsAddon } from './forced-removal.ts'

const ciliumCrashCause = about('cilium-crash-cause', 'the cause of the crashes is fixed')

/** Long enough to walk to a power switch, or to be let into the server room. */
const patienceMinutes = 60

/** Targets that did not answer. While Cilium's agents may still start somewhere, any node can change after it was read. */
export function unsettled({ inventory, facts }: PlanningContext): string[] {
  const unreachable = [...Object.keys(facts.silent ?? {}), ...(facts.kube.reachable ? [] : [CLUSTER])]
  const isGone = ciliumAgentsRemoved.diff(facts, CLUSTER, { limitMinutes: patienceMinutes }) === null
  return isGone ? unreachable : [...inventory.nodes.map(({ name }) => name), ...unreachable]
}

export const recoverySteps = {
  'cilium-agents': {
    ...onCluster,
    title: "Remove Cilium's agents as soon as the API answers",
    why: "Cilium's agents would cut off every node that comes back.",
    operation: bind(ciliumAgentsRemoved, () => ({ limitMinutes: patienceMinutes })),
    effects: ['removes-cilium'],
    risk: "pods on Cilium keep their network, but no new pod can start. From this step on, the run can't be rolled back",
    timeoutMs: minutes(patienceMinutes),
  },

  'nodes-back': {
    kind: 'gate',
    title: `Every node answers (waits up to ${patienceMinutes} min). Power-cycle a node that is unreachable`,
    why: 'A node that still has Cilium would stay cut off.',
    reads: ['unit'],
    targets: 'answering',
    check: (facts) => awaiting('you are bringing the node back', nodesAnswer(facts)),
    timeoutMs: minutes(patienceMinutes),
  },

  'control-plane-back': {
    kind: 'gate',
    title: 'The control plane is healthy, and every node sends heartbeats',
    why: 'The next steps change every node. Nodes need not be Ready.',
    reads: ['unit', 'etcd', 'kube'],
    check: (facts) => [...k3sRunning(facts), ...clusterHealthy(facts, { nodesReady: false })],
    timeoutMs: minutes(15),
  },

  'nothing-ends': (context) => ({
    kind: 'gate',
    title: 'Nothing of yours ends with Cilium, or when the pods restart',
    why: "The next steps remove Cilium's programs from the nodes, and recreate the pods that were on Cilium.",
    reads: ['obstacles', 'sandboxes', 'cni', 'manifests', ...withoutCiliumReads],
    check(facts, _records, notes) {
      const noted = Object.keys(notes).find((key) => key.startsWith(ciliumsAddon))
      const moving = new Set(
        Object.keys(facts.nodes).flatMap((name) => sandboxesElsewhere(facts, name).map(namespacedName)),
      )
      const pods = facts.kube.pods.filter((pod) => moving.has(namespacedName(pod)))
      const ofPods = { ...facts, kube: { ...facts.kube, pods } }
      const run = { ...atStart(context, ['removes-cilium', 'restarts-pods']), isIncident: true }
      return [
        ...judge(isMigrated(facts) ? [nothingNeedsCilium] : [], facts, run),
        ...manifestKeptAway(facts, 'remove', noted?.slice(ciliumsAddon.length)),
        ...judge(pods.length > 0 ? [podsCanRestart, volumesKeepWorking] : [], ofPods, run),
      ]
    },
    timeoutMs: minutes(1),
  }),

  'cilium-release': {
    ...onCluster,
    title: 'Delete what is left of Cilium in the API',
    why: 'An upgrade, or a retry of a failed installation, would bring the agents back.',
    operation: bind(ciliumReleaseDeleted, () => undefined),
    risk: 'none: Cilium no longer runs',
    timeoutMs: minutes(10),
  },

  'former-guards': withOptions({ includeUnreachable }, (given) => ({
    ...onNodes(nodesFor(given)),
    title: 'Remove the guard timers that an earlier run left on the nodes',
    why: "These timers would restore the network settings that this run removes, and would keep Cilium's agents stopped in a later run.",
    operation: bind(formerGuardsEnded, () => undefined),
    risk: 'none: Cilium is gone',
    timeoutMs: minutes(5),
  })),

  /** This run has no record, so the check can judge only the DNS. */
  'dns-answers': ({ inventory }) => ({
    ...trafficGate(inventory, []),
    title: "The cluster's DNS answers pods",
    why: 'The run sends DNS queries from inside pods.',
    timeoutMs: minutes(5),
  }),

  'what-next': {
    kind: 'gate',
    title: 'What to do next',
    why: 'The cluster is back on flannel, but the cause of the crashes is still there.',
    reads: [],
    check: (_facts, _records, notes) => {
      const errors = Object.entries(notes).flatMap(([key, message]) => (key.startsWith(agentErrors) ? [message] : []))
      return [
        ciliumCrashCause.warns(
          errors.length > 0
            ? errors.join('; ')
            : 'no node had a log of the crashes. Usually the agents could not reach the API at their configured address, or their tunnel port was in use',
          'repair the cause first. migrate preflight shows what it finds. Then migrate plan plans a new move to Cilium, in which a timer on each node restores its network if the node is cut off',
        ),
      ]
    },
    timeoutMs: minutes(1),
  },
} satisfies StepTable
