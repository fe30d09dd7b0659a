/** A node that misses the switch back can return Ready, but without a pod network. So it must get no new pod, and keep no CoreDNS. */
import type { KubeFacts } from '../../access/kube/facts.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import { readKube } from '../../model/steps/world.ts'

/** Marks our cordons. One that the owner has set stays. */
const cordonKey = 'cni-migrate.io/left-on-cilium'

export const hasOurCordon = ({ annotations, unschedulable }: KubeFacts['nodes'][number]): boolean =>
  cordonKey in annotations && unschedulable

/** The nodes whose cordon is wrong while these are left behind, and the pods to delete. A DaemonSet would only put its pod back. */
export function cordonChanges({ nodes, pods }: KubeFacts, behind: readonly string[]) {
  const dns = pods.filter((pod) => pod.namespace === 'kube-system' && pod.labels['k8s-app'] === 'kube-dns')
  return [
    nodes.filter((node) => (behind.includes(node.name) ? !node.unschedulable : cordonKey in node.annotations)),
    dns.filter((pod) => behind.includes(pod.node ?? '') && !pod.terminating && !pod.owner?.startsWith('DaemonSet')),
  ] as const
}

export const cordonedText = (name: string): string => `Cordoned ${name}, which has no pod network`

export const cordonLeftBehind = onRollback({
  name: 'nodes.left-behind',
  how: 'cordon each node that stays on Cilium, and delete its CoreDNS pods; uncordon it when it is back on flannel',
  async run(world, _target, _note, { down = [], note }) {
    const tell = (message: string) => note(`${message} ${world.clock.nowMs()}`, message)
    const [nodes, pods] = cordonChanges(await readKube(world), down)
    for (const { name } of nodes) {
      const unschedulable = down.includes(name) || null
      const patch = { metadata: { annotations: { [cordonKey]: unschedulable && 'true' } }, spec: { unschedulable } }
      await world.kube.patch({ apiVersion: 'v1', kind: 'Node' }, name, undefined, patch)
      await tell(unschedulable ? cordonedText(name) : `Uncordoned ${name}`)
    }
    for (const { name, namespace, node } of pods) {
      await world.kube.delete({ apiVersion: 'v1', kind: 'Pod' }, name, namespace)
      await tell(`Deleted the pod ${namespace}/${name} on ${node}, so that CoreDNS starts on another node`)
    }
  },
})
