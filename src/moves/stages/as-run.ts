/** What the agents get from a set of values: by the chart's rendering, or else by what is known of the chart. Pure. */

import { parseYaml } from '../../base/yaml-text.ts'
import { plannedChart } from '../../changes/release/installers.ts'
import { chartVersionOf, hasLastValues, isMigrated, standingOf } from '../../cluster/cilium/standing.ts'
import { type Flags, flagsExpected, withFlags } from '../../cluster/values/agent-flags.ts'
import type { Rendering } from '../../cluster/values/chart-facts.ts'
import { valuesAtEnd, valuesAtStart } from '../../cluster/values/ends.ts'
import type { Values } from '../../cluster/values/paths.ts'
import { valueAt } from '../../cluster/values/value-checks.ts'
import { digestOf } from '../../engine/json.ts'
import type { Effect } from '../../engine/model.ts'
import { placeOf } from '../../inventory/values-file/wanted.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Situation } from '../../model/rules/rule.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'

export const isMoved = (facts: Facts): boolean => isMigrated(facts) && standingOf(facts).state !== 'restarting'

export interface CheckedValues {
  /** As the chart gets them, without secrets. */
  values: Values
  version: string
  /** Its key among the renderings. */
  digest: string
  /** undefined: helm was not asked. */
  rendering: Rendering | undefined
  flags: Flags
  /** The values that say what the agents get. Checks judge these. */
  asRun: Values
}

export function checkedValues({ inventory: { cilium }, facts }: PlanningContext, values: Values): CheckedValues {
  const version = (isMoved(facts) && chartVersionOf(facts)) || cilium.version
  const digest = digestOf({ values, version, chart: plannedChart(cilium.chart) })
  const rendering = facts.chart?.renderings[digest]
  const flags = rendering?.agent?.flags ?? flagsExpected(values, version)
  return { values, version, digest, rendering, flags, asRun: withFlags(values, flags) }
}

export const runAtStart = (context: PlanningContext): Values => checkedValues(context, valuesAtStart(context)).asRun
export const runAtEnd = (context: PlanningContext): Values => checkedValues(context, valuesAtEnd(context)).asRun

/** The values from which the stages that are left begin. In a move, Cilium has other values for a while, which don't count. */
export const valuesSoFar = (now: Facts, run: Situation): Values =>
  isUnderway(now, run) ? (parseYaml(now.kube.cilium.chart?.values ?? '') ?? {}) : valuesAtStart(run)

export const isUnderway = (now: Facts, { made }: Situation): boolean => made.length > 0 && hasLastValues(now)

export const runSoFar = (now: Facts, run: Situation): Values => checkedValues(run, valuesSoFar(now, run)).asRun

/** `values.yaml:12`, or the inventory if the key is there. */
export function whereIs({ inventory: { cilium }, preset }: PlanningContext, path: string): string {
  if (preset) return "Cilium's Helm release"
  const isInFile = cilium.wanted !== undefined && valueAt(cilium.values, path) === undefined
  return isInFile && cilium.wanted ? placeOf(cilium.wanted, path) : 'cilium.values in the inventory'
}

/** A run for your values may have no stage, because one of them can't be applied. */
export const yourValues: readonly Effect[] = ['prepares-stages', 'applies-your-values']
