import { ciliumAbsent, ciliumTables } from '../../changes/cleanup/cilium.ts'
import { guardedRules } from '../../changes/cleanup/guarded-steps.ts'
import { ciliumUninstalled } from '../../changes/release/uninstalled.ts'
import { clusterHealthy } from '../../cluster/k3s/cluster-health.ts'
import { whilePodsChange } from '../../cluster/pods/starting.ts'
import { bind } from '../../engine/model.ts'
import { includeUnreachable, nodesFor, type StepTable, withOptions } from '../../model/steps/declare.ts'
import { minutes, onCluster, onNodes } from '../../model/steps/step.ts'
import { podsOnFlannel } from './checks.ts'

export const toFlannelSteps = {
  'cilium-uninstalled': {
    ...onCluster,
    title: 'Uninstall Cilium',
    why: "Cilium's agents would create again what the next steps remove, and they occupy what flannel needs.",
    operation: bind(ciliumUninstalled, () => undefined),
    effects: ['removes-cilium'],
    risk: "running pods still talk to each other, but none can start until flannel runs. From this step on, the run can't be rolled back",
    timeoutMs: minutes(10),
    outage: { what: 'new pods, until flannel runs', expectedMs: 120_000 },
  },

  'cilium-leftovers': withOptions({ includeUnreachable }, (given) =>
    guardedRules(
      {
        ...onNodes(nodesFor(given)),
        title: "Remove Cilium's interfaces, rules, BPF programs and files",
        why: "Cilium's interfaces, rules and files stay after Cilium is uninstalled, and Cilium's tunnel keeps flannel from starting.",
        operation: bind(ciliumAbsent, () => undefined),
        effects: ['removes-leftovers'],
        risk: 'pods on Cilium lose their network until they are recreated',
        timeoutMs: minutes(2),
        outage: { what: 'every connection of pods, until each is recreated', expectedMs: 120_000 },
      },
      ciliumTables,
    ),
  ),

  'pods-on-flannel': {
    kind: 'gate',
    title: 'Every pod is on flannel, nothing of Cilium is left, the cluster is healthy',
    why: 'The run reads every pod, interface, rule and file again.',
    reads: ['kube', 'sandboxes', 'cni', 'network', 'netfilter', 'k3s', 'etcd'],
    check: (facts) => [...whilePodsChange(facts, podsOnFlannel(facts)), ...clusterHealthy(facts)],
    timeoutMs: minutes(5),
  },
} satisfies StepTable
