/** Stages write the values of the HelmChart object. What helm has installed may be others. Pure. */

import { chartConfigCheck, giveToChartObject, valuesPastChartObject } from '../../changes/release/ownership.ts'
import { isSetBy, theChartConfig } from '../../cluster/cilium/chart-config.ts'
import { installedValues } from '../../cluster/cilium/standing.ts'
import { differences, isSameValue, isUnder, type Values } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { writtenValues } from '../../cluster/values/written.ts'
import type { Finding } from '../../engine/model.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { beyondSettings } from './settings.ts'

/** The person's values that a HelmChartConfig or a `helm upgrade` has replaced. */
export function valuesOverridden({ inventory, facts }: PlanningContext): string[] {
  const [written, installed] = [writtenValues(inventory.cilium), installedValues(facts)]
  return valuesPastChartObject(facts).filter(
    (path) => valueAt(written, path) !== undefined && !isSameValue(valueAt(written, path), valueAt(installed, path)),
  )
}

/** `start` and `end` are the values of the HelmChart object. */
export function chartConfigFits(context: PlanningContext, start: Values, end: Values): Finding[] {
  const { facts } = context
  const config = facts.installation?.chartConfig
  if (config === undefined || facts.kube.cilium.chart?.by !== 'helm-chart-object') return []
  const installed = installedValues(facts)
  const futile = [...new Set([...differences(start, end), ...valuesOverridden(context)])].filter(
    (path) => isSetBy(config, path) && !isSameValue(valueAt(end, path), valueAt(installed, path)),
  )
  const unseen = beyondSettings(context, start, installed).filter(
    (path) => isSetBy(config, path) && !isUnder(path, ['hubble']),
  )
  return [
    futile.length > 0 &&
      chartConfigCheck.blocks(
        `${theChartConfig} would override these values of the plan: ${firstFew(futile)}`,
        'remove these values from the HelmChartConfig, or make this change there',
      ),
    unseen.length > 0 &&
      chartConfigCheck.blocks(
        `${theChartConfig} changes how packets travel, but migrate plans from the HelmChart object, which lacks these values: ${firstFew(unseen)}`,
        giveToChartObject,
      ),
  ].filter((one) => one !== false)
}
