/** The inventory's settings of Cilium, as its release shows them. The machine that takes a move over need not know them. */
import semver from 'semver'
import { z } from 'zod'
import type { KubeApi } from '../../access/kube/api.ts'
import { helmChart, readHelmRelease } from '../../access/kube/helm-release.ts'
import { InputError } from '../../base/errors.ts'
import { isMembers } from '../../base/files/yaml-value.ts'
import { stageOf } from '../../cluster/cilium/health.ts'
import { ordinaryValues } from '../../cluster/values/ordinary.ts'
import { differences, taken } from '../../cluster/values/paths.ts'
import { matchMode, withMatchMode } from '../../cluster/values/range-matching.ts'
import { withoutPace } from '../../cluster/values/routing-values.ts'
import { withoutSafeguards, withTrimmedCniConfig } from '../../cluster/values/safeguards.ts'
import { ciliumValues, tunnelMtu } from '../../cluster/values/values.ts'
import { withPodCidr } from '../../inventory/move.ts'
import type { ChartSource, CiliumSettings, Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { parsedYaml } from '../../model/facts/secrets.ts'

/** Secrets stand as their marks: the release has them. */
export const installedSchema = z.object({
  version: z.string().refine((version) => semver.valid(version) === version),
  install: z.enum(['helm-chart-object', 'helm']),
  tunnelPort: z.int().min(1).max(65_535),
  mtu: z.int().min(1280).max(65_535).exactOptional(),
  values: z.record(z.string(), z.json()),
})
export type Installed = z.infer<typeof installedSchema>

export const withInstalled = (inventory: Inventory, installed: Installed, chart: ChartSource): Inventory => ({
  ...inventory,
  cilium: {
    ...({ kubeProxyReplacement: false, hubble: false, auditPolicies: false } as const),
    correctPolicies: inventory.cilium.correctPolicies,
    ...withPodCidr('keep'),
    ...installed,
    chart,
  } satisfies CiliumSettings,
})

const chartObject = z.object({
  spec: z.object({
    repo: z.url({ protocol: /^https$/ }).optional(),
    chartContent: z.base64().optional(),
  }),
})

/** `repo` or `packed` only if K3s renders it. With `install: helm`, the inventory names the chart. */
export async function readInstalledChart(kube: KubeApi, { kube: { cilium } }: Facts) {
  const object = await kube.get(helmChart, 'cilium', 'kube-system')
  const { repo, chartContent } = chartObject.safeParse(object).data?.spec ?? {}
  const version = cilium.chart?.version ?? (await readHelmRelease(kube, 'kube-system', 'cilium'))?.version
  return { version: version ?? undefined, repo, packed: chartContent ? Buffer.from(chartContent, 'base64') : undefined }
}

/** For a rollback that removes Cilium. That needs none of its values, and the release may be gone already. */
export function withoutValues({ cilium }: Inventory, { kube }: Facts, version: string): Installed {
  const { install, tunnelPort } = cilium
  const bare = { version, install: kube.cilium.chart?.by ?? install, tunnelPort, values: {} }
  return installedSchema.safeParse(bare).data ?? { ...bare, version: cilium.version }
}

interface Release {
  chart: NonNullable<Facts['kube']['cilium']['chart']>
  source: ChartSource
  version: string
  /** It has the values with which a move ends. */
  isLast: boolean
}

/**
 * `values` has all in which the release differs from what a move would install by itself.
 * @param unmoved the facts without the move
 * @param hasNewNodes they may need other devices
 */
export function installedSettings(
  inventory: Inventory,
  unmoved: Facts,
  { chart, source, version, isLast }: Release,
  hasNewNodes: boolean,
): Installed {
  const isRead = isMembers(parsedYaml(chart.values))
  const stage = isRead ? stageOf(chart.values) : undefined
  const isOrdinary = isRead && isLast && stage === undefined
  // The move adds its own link to portmap.
  const values =
    isRead && (isOrdinary ? parsedYaml(withoutPace(chart.values)) : withoutSafeguards(withoutPace(chart.values), []))
  const { tunnelPort = inventory.cilium.tunnelPort, MTU: mtu } = Object(values)
  // The MTU that a move names by itself does not stay to the end.
  const isChosen = mtu !== undefined && (inventory.cilium.mtu !== undefined || mtu !== tunnelMtu(inventory, unmoved))
  const { data: bare } = installedSchema.safeParse({
    version,
    install: chart.by,
    tunnelPort,
    ...(isChosen && { mtu }),
    values: {},
  })
  if (bare === undefined || !isMembers(values) || (stage !== 'trial' && !isLast))
    throw new InputError("Cilium's release does not have the values of a move in place. Nothing was changed", {
      next: "Restore the values that the move gave Cilium's release, or continue on the machine that has the run's folder",
    })
  const plain = withMatchMode({ inventory: withInstalled(inventory, bare, source), facts: unmoved })
  const own = isOrdinary
    ? ordinaryValues({ inventory: plain, facts: unmoved })
    : ciliumValues(plain, unmoved, stage === 'trial' ? 'trial' : 'enforcing')
  const hasMoreDevices = hasNewNodes && [values.devices].flat().every((one) => [own.devices].flat().includes(one))
  const paths = differences(own, withTrimmedCniConfig(values)).filter((path) => path !== 'devices' || !hasMoreDevices)
  // A move of an earlier release has no such mode, and must not get one that nobody has judged.
  const without = paths.includes(matchMode) && { [matchMode]: [] }
  return installedSchema.parse({ ...bare, values: { ...without, ...taken({}, values, paths) } })
}
