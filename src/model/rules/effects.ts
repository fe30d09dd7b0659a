/** What steps do to a cluster. A step declares its effects and those of its undo, and a rule says which effects it is about. */
import type { Effect } from '../../engine/model.ts'

/** Each text follows "a step that". */
export const effects = {
  'measures-traffic': 'probes the traffic, to compare it with that before the run',
  'backs-up-datastore': "copies K3s' datastore",
  'suspends-cronjobs': 'suspends CronJobs and Flux until the run ends',
  'skips-jobs': 'also suspends the CronJobs that have a deadline',
  'corrects-policies': 'corrects NetworkPolicies, in a run that an earlier release has begun',
  'installs-cilium': 'installs Cilium',
  'runs-beside-flannel': 'starts Cilium while flannel runs',
  'adopts-pods': 'gives running pods a Cilium endpoint',
  'switches-pods': 'moves pods to Cilium',
  'moves-node-by-node': 'moves some nodes to Cilium while others stay on flannel',
  'ends-trial': 'ends the trial',
  'holds-manifests': 'keeps K3s from applying its manifests and importing its images again',
  'keeps-services': 'lets Services keep their pods while K3s restarts node by node',
  'edits-flags': "edits K3s' flags",
  'ends-flannel': 'switches flannel off',
  'starts-flannel': 'switches flannel on',
  'ends-kube-proxy': 'switches kube-proxy off',
  'restarts-k3s': 'restarts K3s',
  'stops-k3s': 'stops K3s on all nodes',
  'pauses-policies': 'leaves NetworkPolicies unenforced for a while',
  'restarts-pods': 'recreates pods',
  'restarts-waves': 'recreates the pods of several nodes at once',
  'removes-rules': "removes iptables rules of K3s' network",
  'purges-frozen-rules': 'removes the rules of a kube-router that was switched off earlier',
  'writes-values': "changes Cilium's Helm values",
  'prepares-stages': 'gets the nodes ready for your values',
  'applies-your-values': 'gives Cilium the values of a stage',
  'serves-services': 'lets Cilium serve Services',
  'ends-tunnel': 'changes Cilium from a tunnel to native routing',
  'starts-tunnel': 'changes Cilium from native routing to a tunnel',
  'changes-envoy': "changes Cilium's proxy",
  'changes-bandwidth': "changes Cilium's bandwidth manager",
  'repairs-routing': 'brings a broken Cilium back to a tunnel',
  'restarts-agents': "restarts Cilium's agents",
  'moves-addresses': 'gives LoadBalancer addresses to Cilium',
  'removes-cilium': 'removes a Cilium that carries pods',
  'removes-leftovers': 'removes what Cilium has left on the nodes',
  'frees-stuck-objects': 'deletes stuck pods, or removes finalizers',

  'restores-flags': "restores K3s' former flags",
  'restores-values': "restores Cilium's former Helm values",
  'switches-back': 'switches running pods back to flannel',
  'undoes-commit': 'takes back the end of the trial',
  'restarts-pods-back': 'recreates moved pods on flannel',
  'uninstalls-cilium': 'uninstalls the Cilium that the run has installed',
  'deletes-pools': "deletes Cilium's address pools",
} as const

declare module '../../engine/model.ts' {
  interface Effects extends Record<keyof typeof effects, string> {}
}

/** Pods or the API suffer from these until the move has ended. A stop would make that last longer, so no rule stops it then. */
export const beginOutage: readonly Effect[] = ['stops-k3s', 'pauses-policies', 'removes-cilium']

/** A step with one of these may stop at any time. So after a kill, it is judged like one that was not begun. */
export const mayStopHalfWay: readonly Effect[] = [
  'corrects-policies',
  'restarts-k3s',
  'switches-pods',
  'ends-trial',
  'writes-values',
]

/** Every run that changes the nodes' network has one of these. */
export const changeNodes: readonly Effect[] = [
  'backs-up-datastore',
  'writes-values',
  'switches-pods',
  'edits-flags',
  'removes-rules',
  'removes-leftovers',
]

/** A run for a cluster that Cilium may have broken. */
export const isRepair = ({ allEffects }: { allEffects: ReadonlySet<Effect> }): boolean =>
  allEffects.has('removes-leftovers') || allEffects.has('repairs-routing')

export const trialRuns = ({ effects }: { effects: ReadonlySet<Effect> }): boolean =>
  effects.has('ends-trial') && !effects.has('switches-pods')
