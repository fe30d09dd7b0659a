import { bind, CLUSTER } from '../../engine/model.ts'
import { clusterHealthy } from '../k3s/cluster-health.ts'
import { podsOnFlannel } from '../pods/to-flannel.ts'
import { all, type Change, type Gate, minutes } from '../steps/step.ts'
import { guardedLeftovers } from './guarded-steps.ts'
import { ciliumAbsent } from './leftovers.ts'
import { podsOnFlannel as onFlannel } from './pod-checks.ts'
import { ciliumUninstalled } from './uninstalled.ts'

export const uninstallCilium: Change = {
  kind: 'change',
  id: 'cilium-uninstalled',
  title: 'Uninstall Cilium',
  why: 'Its agents would create again what is removed, and they hold what flannel needs.',
  operation: bind(ciliumUninstalled, () => undefined),
  targets: () => [CLUSTER],
  order: 'serial',
  risk: "running pods still talk to each other, but none can start until flannel runs. It can't be rolled back from here on",
  timeoutMs: minutes(10),
  outage: { what: 'new pods, until flannel runs', expectedMs: 120_000 },
}

export const removeCiliumLeftovers = guardedLeftovers({
  kind: 'change',
  id: 'cilium-leftovers',
  title: "Remove Cilium's links, rules, programs and files",
  why: 'They stay after Cilium is uninstalled, and its tunnel keeps flannel from starting.',
  operation: bind(ciliumAbsent, () => undefined),
  targets: all,
  order: 'parallel',
  risk: 'pods on Cilium lose their network until they are recreated',
  timeoutMs: minutes(2),
  outage: { what: 'every connection of pods, until each is recreated', expectedMs: 120_000 },
})

export const recreatePodsOnFlannel: Change = {
  kind: 'change',
  id: 'pods',
  title: 'Recreate every pod in place on flannel, node by node, DNS first',
  why: 'A pod keeps the network that its sandbox was created with. A restart of K3s does not change it.',
  operation: bind(podsOnFlannel, () => undefined),
  targets: all,
  order: 'serial',
  risk: 'every container restarts once; each pod keeps its name and its node',
  timeoutMs: minutes(20),
}

export const everyPodOnFlannel: Gate = {
  kind: 'gate',
  id: 'pods-on-flannel',
  title: 'Every pod is on flannel, nothing of Cilium is left, the cluster is whole',
  why: 'Every pod, link, rule and file is listed again.',
  reads: ['kube', 'sandboxes', 'cni', 'network', 'netfilter', 'k3s', 'etcd'],
  check: (facts) => [...onFlannel(facts), ...clusterHealthy(facts)],
  timeoutMs: minutes(5),
}
