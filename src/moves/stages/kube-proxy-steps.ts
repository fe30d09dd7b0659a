/** What kube-proxy leaves behind, and whether Services still answer. */

import { guardedRules } from '../../changes/cleanup/guarded-steps.ts'
import { purgedForGood } from '../../changes/cleanup/purge.ts'
import { refusalsGone, refusalsGoneOnRollback } from '../../changes/cleanup/stale-refusals.ts'
import { hasValues } from '../../changes/release/release-change.ts'
import { flannelRuns } from '../../cluster/flannel/flags.ts'
import { clusterHealthy } from '../../cluster/k3s/cluster-health.ts'
import { flagsInForce } from '../../cluster/k3s/flag-checks.ts'
import { kubeProxyRuns } from '../../cluster/k3s/service-flags.ts'
import { bind, type Finding, isBlocking } from '../../engine/model.ts'
import {
  includeUnreachable,
  nodesFor,
  type PlanningContext,
  rollbackOnly,
  type StepTable,
  type Wave,
  withOptions,
} from '../../model/steps/declare.ts'
import { about } from '../../model/steps/finding.ts'
import { all, type ChangeBody, type GateBody, isDone, minutes, onEveryNode } from '../../model/steps/step.ts'
import { stillStarting } from '../../traffic/in-progress.ts'
import { trafficGate } from '../../traffic/waiting.ts'
import { joinedNodes } from './joined.ts'

const kubeProxyGone = about('kube-proxy-gone', "no node has kube-proxy's rules")

/** From here on nothing reads these rules. */
const kubeProxyRules: ChangeBody = guardedRules({
  ...onEveryNode,
  title: "Remove kube-proxy's rules",
  why: 'K3s leaves these rules behind, and nothing updates them. The stale rules would send connections from the node to pods that are gone.',
  operation: purgedForGood('kube-proxy', 'kube-proxy writes its rules again when the rollback restarts K3s with it'),
  undoneIn: 'guards',
  risk: 'none: Cilium serves every Service by now',
  timeoutMs: minutes(2),
})

/** Whether Cilium serves all Services, and nothing of kube-proxy is left. */
export const isKubeProxyReplaced = (context: PlanningContext): boolean =>
  hasValues(context, 'services') && !kubeProxyRuns(context.facts) && isDone(context.facts, [kubeProxyRules])

const staleRefusals = {
  why: 'While pods restart, kube-router can restore stale REJECT rules of Services that have pods again.',
  order: 'parallel',
  timeoutMs: minutes(2),
} as const

/** After the agents of a wave have got new values. */
export function servedAsBefore({ inventory, wave }: PlanningContext & { wave: Wave }): GateBody {
  const gate = trafficGate(inventory, wave.nodes)
  // The paths worked before the first node got the values. So advice about policies, or about accepting the loss, would mislead.
  const advised = (finding: Finding): Finding => {
    const { fix: _, accept = [], ...bare } = finding
    return wave.number === 1 && isBlocking(finding) && accept.every((name) => name.includes(' -> ')) ? bare : finding
  }
  return {
    ...gate,
    reads: [...gate.reads, 'etcd'],
    check: (facts, ...rest) => [...clusterHealthy(facts), ...gate.check(facts, ...rest).map(advised)],
    // The check before the stage has shown that an earlier restart of K3s is over.
    inProgress: stillStarting,
  }
}

export const kubeProxySteps = {
  'kube-proxy-rules': kubeProxyRules,

  'kube-proxy-gone': {
    kind: 'gate',
    title: 'kube-proxy runs nowhere, and nothing of it is left',
    why: "The run reads K3s' flags and the nodes' rules again.",
    reads: ['k3s', 'kube', 'netfilter', 'sandboxes'],
    check: (facts) => [
      ...flagsInForce(facts),
      kubeProxyGone.blocksIf(
        isDone(facts, [kubeProxyRules]) ? null : "kube-proxy's rules are there again, so a kube-proxy still runs",
        'look for a kube-proxy outside K3s: kubectl get daemonsets -A',
      ),
      ...joinedNodes({ nodes: Object.values(facts.nodes) }, facts.kube).map((node) =>
        kubeProxyGone.unsure(
          `${node} joined the cluster while K3s restarted, and may still run kube-proxy`,
          `restart ${node}`,
        ),
      ),
    ],
    timeoutMs: minutes(2),
  },

  'clients-served': ({ inventory }) => trafficGate(inventory, []),

  /** For a run that ends with kube-router. */
  'services-served': withOptions({ includeUnreachable }, (given) => ({
    ...staleRefusals,
    kind: 'change',
    title: 'Delete stale rules that refuse connections to Services',
    operation: bind(refusalsGone, () => undefined),
    targets: nodesFor(given),
    risk: 'none',
  })),

  /** For a run that begins with kube-router. It stands early, so a rollback does this late. */
  'services-way-back': rollbackOnly({
    ...staleRefusals,
    title: 'delete stale rules that refuse connections to Services',
    operation: refusalsGoneOnRollback,
    targets: all,
    when: flannelRuns,
  }),
} satisfies StepTable
