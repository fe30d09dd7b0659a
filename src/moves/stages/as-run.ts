/** What the agents get from a set of values: by the chart's rendering, or else by what is known of the chart. Pure. */

import { plannedChart } from '../../changes/release/installers.ts'
import { chartVersionOf, isMigrated, standingOf } from '../../cluster/cilium/standing.ts'
import { type Flags, flagsExpected, withFlags } from '../../cluster/values/chart/agent-flags.ts'
import type { Rendering } from '../../cluster/values/chart/facts.ts'
import { valuesAtEnd, valuesAtStart } from '../../cluster/values/ends.ts'
import type { Values } from '../../cluster/values/paths.ts'
import { digestOf } from '../../engine/json.ts'
import type { Facts } from '../../model/facts/facts.ts'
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
