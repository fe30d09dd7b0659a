/**
 * K3s' helm Job runs on a server, and tolerates only a few taints. A HelmChart object can't name others, but a pod that
 * waits can be given them.
 */
import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import type { KubeFacts, KubePod } from '../../access/kube/facts.ts'

// Source: helm-controller 0.16.26, pkg/controllers/chart/chart.go.

const namespace = 'kube-system'
const pod = { apiVersion: 'v1', kind: 'Pod' }

const podSchema = z.object({
  nodeName: z.string().nullish(),
  tolerations: z
    .array(z.looseObject({ key: z.string().nullish(), operator: z.string().nullish(), effect: z.string().nullish() }))
    .nullish(),
})
const taintsSchema = z.object({ taints: z.array(z.object({ key: z.string(), effect: z.string() })).nullish() })

/** Kubernetes sets these on a node that can't run a pod. A cordon is somebody's choice. */
const isIllness = (key: string): boolean =>
  key.startsWith('node.kubernetes.io/') && key !== 'node.kubernetes.io/unschedulable'

/** Lets the waiting pods of the Jobs that install and uninstall Cilium tolerate the servers' taints and cordons. */
export async function letHelmJobStart(kube: KubeApi): Promise<void> {
  const pods = await kube.list(pod, { namespace, labelSelector: 'helmcharts.helm.cattle.io/chart=cilium' })
  for (const { metadata, spec } of pods) {
    const { nodeName, tolerations } = podSchema.parse(spec)
    if (nodeName) continue
    const servers = await kube.list(
      { apiVersion: 'v1', kind: 'Node' },
      { labelSelector: 'node-role.kubernetes.io/control-plane=true' },
    )
    const keys = servers
      .flatMap((server) => taintsSchema.parse(server.spec ?? {}).taints ?? [])
      .filter(({ key, effect }) => effect !== 'PreferNoSchedule' && !isIllness(key))
      .map(({ key }) => key)
    const more = [...new Set(keys)]
      .filter((key) => !tolerations?.some((one) => one.key === key && one.operator === 'Exists' && !one.effect))
      .map((key) => ({ key, operator: 'Exists' }))
    if (more.length > 0)
      await kube.patch(pod, metadata.name, namespace, { spec: { tolerations: [...(tolerations ?? []), ...more] } })
  }
}

export const isHelmJob = (one: KubePod): boolean =>
  one.namespace === namespace && one.owner === 'Job/helm-install-cilium'

/** Whether the Job that installs Cilium has a pod without a node. */
export const isHelmJobWaiting = ({ pods }: KubeFacts): boolean =>
  pods.some((one) => isHelmJob(one) && one.node === null)
