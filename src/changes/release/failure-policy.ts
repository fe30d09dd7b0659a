/** With the failure policy `reinstall`, K3s' Job uninstalls a running CNI after a failed upgrade (klipper-helm, `entry`). */
import type { KubeApi } from '../../access/kube/api.ts'
import { FailedError } from '../../base/errors.ts'
import { type ChartConfig, readChartConfig, theChartConfig } from '../../cluster/cilium/chart-config.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, type Check } from '../../model/steps/finding.ts'

/** Of our HelmChart object. */
export const failurePolicy = 'abort'

const uninstalls = (config: ChartConfig | null | undefined): boolean => config?.failurePolicy === 'reinstall'

const danger = `${theChartConfig} has failurePolicy: reinstall, its default. So K3s uninstalls Cilium when an upgrade fails`
const repair = `add failurePolicy: ${failurePolicy} under spec in its file, or run: kubectl -n kube-system patch helmchartconfig cilium --type merge -p '{"spec":{"failurePolicy":"${failurePolicy}"}}'`

export const survivesFailure: Check = about('cilium-failure-policy', 'a failed upgrade leaves Cilium installed')

export function failureKeepsCilium({ installation, kube }: Facts, level: 'blocks' | 'warns'): Finding[] {
  // Without a HelmChart object, a HelmChartConfig does nothing.
  if (kube.cilium.chart?.by === 'helm') return []
  // A change asks again before each write.
  if (installation?.error && level === 'warns')
    return [survivesFailure.unsure(`Cilium's release was not read: ${installation.error}`, 'run the command again')]
  return uninstalls(installation?.chartConfig) ? [survivesFailure[level](danger, repair)] : []
}

/** Comes before each write that starts K3s' Job, because the owner can add a HelmChartConfig in the middle of a run. */
export async function refuseReinstall(kube: KubeApi): Promise<void> {
  if (uninstalls(await readChartConfig(kube)))
    throw new FailedError(`${danger}. Cilium's release was not changed`, { next: repair })
}
