/** What a phase does, in a few words. They come from the steps that the plan has, so a phase promises nothing that it lacks. */
import type { PlannedStep } from '../engine/model.ts'

/** By step id, without the number of a wave. A step that only serves another one has no words. */
export const stepWords: Readonly<Record<string, string>> = {
  'inventory-complete': 'check the inventory, the cluster and the nodes',
  'evidence-before': 'record which connections work, and which are rejected',
  backup: 'back up files and firewall rules',
  'etcd-snapshot': 'take an etcd snapshot',
  'sqlite-backup': "copy SQLite's database",
  'database-backup': 'rely on your own backup of the database',
  measure: 'start measuring interruptions',
  quiet: 'suspend CronJobs and Flux',
  'policies-corrected': 'correct NetworkPolicies',
  'start-held': "keep K3s' restarts from undoing your edits or importing images",
  images: "pull Cilium's images",
  keeper: 'install a service on each node that switches it between flannel and Cilium',
  'cilium-beside': 'start Cilium beside flannel, on one node first',
  'cilium-carrying': 'install Cilium, on one node first',
  'policies-allow-nodes': 'add CiliumNetworkPolicies for nodes',
  'corrections-removed': 'delete the corrections of an earlier release',
  'policies-protected': 'remove the admission policy of an earlier release',
  adopt: 'give each pod a Cilium endpoint',
  proved: 'check that every pod can use Cilium',
  switch: 'switch the pods to Cilium',
  trial: 'verify the traffic, while flannel is still ready to take over',
  'fresh-etcd-snapshot': 'take another etcd snapshot',
  'fresh-sqlite-backup': "copy SQLite's database again",
  'cronjobs-paused': 'suspend CronJobs',
  'commit-servers': 'restart K3s without flannel and kube-router',
  'policies-off-servers': 'restart K3s without kube-router',
  'flannel-off-servers': 'restart K3s without flannel',
  'kube-proxy-off-servers': 'restart K3s without kube-proxy',
  'stop-servers': 'stop K3s on all nodes',
  'start-servers': 'start K3s, on the servers first',
  cordon: 'cordon',
  pods: 'restart the pods',
  uncordon: 'uncordon',
  'kube-router-rules': "remove kube-router's rules",
  'flannel-files': 'remove flannel',
  'flannel-rules': 'remove flannel',
  'cilium-alone': 'give Cilium its final values',
  'keeper-gone': 'remove the switching service from the nodes',
  'policies-on': 'enforce NetworkPolicies with Cilium',
  unquiet: 'resume CronJobs and Flux',
  'connectivity-kept': 'verify that what worked before works now',
}

const wordsOfId = new Map(Object.entries(stepWords))

/** A person's own change is never left out. */
const wordsOf = ({ stepId, operation, title }: PlannedStep): string | undefined =>
  operation?.startsWith('own.') ? title : wordsOfId.get(stepId.replace(/-\d+$/, ''))

/** If none of its steps has words, their titles stand in. */
export function phaseWords(steps: readonly PlannedStep[]): string {
  const words = steps.flatMap((step) => wordsOf(step) ?? [])
  return [...new Set(words.length > 0 ? words : steps.map(({ title }) => title))].join('; ')
}
