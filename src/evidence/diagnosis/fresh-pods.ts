import { flowNameOf } from '../../cluster/pods/workload.ts'
import type { Evidence } from '../baseline/evidence.ts'
import type { Connection } from '../baseline/observed/schema.ts'
import type { Advice, Cause } from './diagnosis.ts'

/** NFLOG has only a sample, which a busy forbidden client can fill. The counters miss nothing, but name only one end. */
export function isRefusedByKubeRouter({ client, server, failed, trace }: Connection, { rejects }: Evidence): boolean {
  if (trace?.refuser) return trace.refuser === 'kube-router'
  const isRefused = failed.refused !== undefined || failed['refused-at-first'] !== undefined
  const counted = rejects
    .filter(({ node }) => trace === null || (trace.place === 'node' && trace.node === node))
    .flatMap((samples) => samples.rejects.map(({ namespace, pod }) => flowNameOf({ namespace, name: pod })))
  return isRefused && (counted.includes(client) || counted.includes(server))
}

export const moveToCilium: Advice = {
  text: 'Move to Cilium, which applies the policies to a pod before it starts, and without iptables. Check first whether the cluster is ready:',
  command: 'migrate preflight',
}

/** kube-router writes a new pod's address into its sets some time after the pod has started to connect. */
export const freshPods: Cause = {
  id: 'fresh-pods',
  title: 'kube-router refuses the first connections of new pods',
  what: "A new pod is not yet in the sets of addresses that policies allow. Until kube-router rewrites its rules, the new pod's connections are refused. Short Jobs and CronJobs may fail entirely.",
  move: 'ends-it',
  explains: (one, evidence) =>
    one.policies === 'allow' &&
    one.whileNew &&
    one.maskedAs === null &&
    (isRefusedByKubeRouter(one, evidence) ||
      // A rewrite resets the counters, and may come before they are read.
      (one.by === 'probes-of-new-pods' && one.failed['refused-at-first'] !== undefined)),
  isCertain: ({ trace }) => trace?.refuser === 'kube-router',
  disproof: 'pods of this workload that have run for a minute are refused too',
  advice: () => [
    moveToCilium,
    { text: 'Until you have moved, let new pods retry for some seconds, for example in an init container.' },
  ],
  source: 'kube-router#873',
}
