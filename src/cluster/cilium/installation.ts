/** The facts `installation`: which Cilium really runs, and whose it is. helm's record is large, so most waits do without them. */
import semver from 'semver'
import { z } from 'zod'
import type { KubeApi, KubeObject } from '../../access/kube/api.ts'
import { readHelmRelease } from '../../access/kube/helm-release.ts'
import { managerSchema, managersOf } from '../../access/kube/managed-by.ts'
import { imageVersionOf } from '../../access/kube/objects.ts'
import { listOf } from '../../access/kube/read.ts'
import { MigrateError } from '../../base/errors.ts'
import { inPackedChart } from '../../inventory/chart-images.ts'
import { chartConfigSchema, readChartConfig } from './chart-config.ts'
import { decisionName } from './labels.ts'

const release = z.object({ version: z.string().nullable(), values: z.string() })

export const installationSchema = z.object({
  /** Why it could not be read. Then all else is empty. */
  error: z.string().nullable(),
  /** What the HelmChart object asks K3s for. Without one, the same as `deployed`. */
  declared: release.nullable(),
  /** What helm has applied last, for K3s or for anybody else. */
  deployed: release.nullable(),
  /** Absent: there is none, or these facts are from before 0.23. */
  chartConfig: chartConfigSchema.exactOptional(),
  /** The tag of the agents' image, if it is a version. */
  agentVersion: z.string().nullable(),
  /** Who writes the HelmChart object or the DaemonSet, besides helm. */
  manager: managerSchema.nullable(),
  /** The owner's CiliumNetworkPolicies as NAMESPACE/NAME, and the clusterwide ones by name. */
  policies: z.array(z.string()),
  /** The network that a move in place has recorded in the API. null: there is no such record. */
  decision: z.enum(['flannel', 'cilium']).nullable(),
})
export type Installation = z.infer<typeof installationSchema>

declare module '../../model/facts/facts.ts' {
  interface Facts {
    /** Absent in facts of an older version. */
    installation?: Installation
  }
}

const text = z.string().nullish()
const chartSpec = z.object({ version: text, valuesContent: text, chartContent: text }).catch({})
const policy = z.object({
  metadata: z.object({ name: z.string(), namespace: text, labels: z.record(z.string(), z.string()).nullish() }),
})

export function declaredBy(helmChart: KubeObject): NonNullable<Installation['declared']> {
  const { version, valuesContent, chartContent } = chartSpec.parse(helmChart.spec)
  const about = chartContent && inPackedChart(Buffer.from(chartContent, 'base64'), 'Chart.yaml')
  const packedVersion = /^version: ["']?([\w.+-]+)/m.exec(about ?? '')?.[1]
  return { version: semver.valid(packedVersion ?? version ?? null), values: valuesContent ?? '' }
}

async function read(api: KubeApi): Promise<Installation> {
  const get = (apiVersion: string, kind: string, name: string) => api.get({ apiVersion, kind }, name, 'kube-system')
  const [helmChart, chartConfig, daemonSet, decision, deployed, ...policies] = await Promise.all([
    get('helm.cattle.io/v1', 'HelmChart', 'cilium'),
    readChartConfig(api),
    get('apps/v1', 'DaemonSet', 'cilium'),
    get('v1', 'ConfigMap', decisionName),
    readHelmRelease(api, 'kube-system', 'cilium'),
    listOf(api, { apiVersion: 'cilium.io/v2', kind: 'CiliumNetworkPolicy' }, policy),
    listOf(api, { apiVersion: 'cilium.io/v2', kind: 'CiliumClusterwideNetworkPolicy' }, policy),
  ])
  const managers = [daemonSet, helmChart].flatMap((object) => (object ? managersOf(object) : []))
  return {
    error: null,
    declared: helmChart ? declaredBy(helmChart) : deployed,
    deployed,
    ...(chartConfig && { chartConfig }),
    agentVersion: imageVersionOf(daemonSet?.spec),
    manager: managers.find(({ kind }) => kind !== 'Helm') ?? null,
    policies: policies
      .flat()
      // Those of `migrate policies` only allow what kube-router allows by itself.
      .filter(({ metadata }) => metadata.labels?.['app.kubernetes.io/managed-by'] !== 'cni-migrate')
      .map(({ metadata: { namespace, name } }) => (namespace ? `${namespace}/${name}` : name)),
    decision: installationSchema.shape.decision.catch(null).parse(Object(decision?.data).network),
  }
}

export async function readInstallation(api: KubeApi): Promise<Installation> {
  try {
    return await read(api)
  } catch (error) {
    if (!(error instanceof MigrateError)) throw error
    const nothing = { declared: null, deployed: null, agentVersion: null, manager: null, decision: null }
    return { error: error.message, ...nothing, policies: [] }
  }
}
