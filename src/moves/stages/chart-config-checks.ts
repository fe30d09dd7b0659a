/** Stages write the values of the HelmChart object. What helm has installed may be others. Pure. */

import { releaseChangeable, writableCheck } from '../../changes/release/checks.ts'
import { chartConfigCheck, giveToChartObject, valuesPastChartObject } from '../../changes/release/ownership.ts'
import { agentsEverywhere } from '../../cluster/cilium/agent-checks.ts'
import { isSetBy, theChartConfig } from '../../cluster/cilium/chart-config.ts'
import { installedValues, standingFamilies } from '../../cluster/cilium/standing.ts'
import { hasMove, valuesAtEnd, valuesAtStart } from '../../cluster/values/ends.ts'
import { differences, isSameValue, isUnder } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { writtenValues } from '../../cluster/values/written.ts'
import type { Finding } from '../../engine/model.ts'
import type { Rule } from '../../model/rules/rule.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { yourValues } from './as-run.ts'
import { beyondSettings } from './settings.ts'

/** The person's values that a HelmChartConfig or a `helm upgrade` has replaced. */
export function valuesOverridden({ inventory, facts }: PlanningContext): string[] {
  const [written, installed] = [writtenValues(inventory.cilium), installedValues(facts)]
  return valuesPastChartObject(facts).filter(
    (path) => valueAt(written, path) !== undefined && !isSameValue(valueAt(written, path), valueAt(installed, path)),
  )
}

function chartConfigFits(context: PlanningContext): Finding[] {
  const { facts } = context
  const [start, end] = [valuesAtStart(context), valuesAtEnd(context)]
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

export const releaseWritable: Rule = {
  checks: [writableCheck, chartConfigCheck],
  accepts: {
    'chart-unreachable': "the run begins although `curl` on a server can't reach the chart's repository",
    'manifest-applied:FILE': 'the next start of K3s applies this manifest, which undoes the change',
  },
  about: [...yourValues, 'repairs-routing'],
  step: 'release-fits',
  reads: [...standingFamilies, 'unit', 'operator', 'obstacles', 'manifests'],
  when: (run) => !hasMove(run),
  onlyAtStart: true,
  find: (now, run) => [...releaseChangeable(now, run.inventory.cilium), ...chartConfigFits(run), agentsEverywhere(now)],
  reason:
    'A run changes the values through the tool that installed Cilium, and needs an agent on every node. It must not change the version, undo a `helm upgrade`, or be undone by a HelmChartConfig or a GitOps tool. Once the run has begun, [cilium-unchanged](#cilium-unchanged) takes over.',
  remedy: 'Make the inventory and the HelmChart object say what is installed, and pause the other tool.',
  restsOn: { own: 'src/changes/release/installers.ts' },
  examples: [
    {
      in: 'stages',
      fires: { 'inventory.cilium.install': 'helm' },
      remedy: { 'inventory.cilium.install': 'helm-chart-object' },
    },
  ],
}
