/** The owner's HelmChartConfig. K3s lets its values and its failure policy win over those of the HelmChart object. */
import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import { isMembers } from '../../base/files/yaml-value.ts'
import { parsedYaml } from '../../model/facts/secrets.ts'

export const chartConfigSchema = z.object({
  /** null: that of the HelmChart object counts. Newer CRDs fill in `reinstall`. */
  failurePolicy: z.string().nullable(),
  /** Of the values that it sets. The values themselves are in helm's record. */
  paths: z.array(z.string()),
})
export type ChartConfig = z.infer<typeof chartConfigSchema>

export const theChartConfig = 'the HelmChartConfig kube-system/cilium'

const specSchema = z.object({
  failurePolicy: z.string().nullish(),
  valuesContent: z.string().nullish(),
  values: z.unknown().optional(),
  valuesSecrets: z.array(z.object({ name: z.string().nullish(), keys: z.array(z.string()).nullish() })).nullish(),
})

const pathsIn = (values: unknown): string[] =>
  Object.entries(isMembers(values) ? values : {}).flatMap(([key, value]) =>
    isMembers(value) ? pathsIn(value).map((path) => `${key}.${path}`) : key,
  )

export async function readChartConfig(api: KubeApi): Promise<ChartConfig | null> {
  const object = await api.get({ apiVersion: 'helm.cattle.io/v1', kind: 'HelmChartConfig' }, 'cilium', 'kube-system')
  if (object === null) return null
  const { failurePolicy, valuesContent, values, valuesSecrets } = specSchema.parse(object.spec ?? {})
  const inSecrets = (valuesSecrets ?? []).map(async ({ name, keys }) => {
    const secret = name ? await api.get({ apiVersion: 'v1', kind: 'Secret' }, name, 'kube-system') : null
    return (keys ?? []).map((key) => Buffer.from(String(Object(secret?.data)[key] ?? ''), 'base64').toString())
  })
  const texts = [valuesContent ?? '', ...(await Promise.all(inSecrets)).flat()]
  const paths = [values, ...texts.map(parsedYaml)].flatMap(pathsIn)
  return { failurePolicy: failurePolicy || null, paths: [...new Set(paths)] }
}

/** Whether it sets this value, one above it or one below it. */
export const isSetBy = (config: ChartConfig | undefined, path: string): boolean =>
  config?.paths.some((own) => `${own}.`.startsWith(`${path}.`) || path.startsWith(`${own}.`)) ?? false
