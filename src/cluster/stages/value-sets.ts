/** Every set of values that the chart gets on the way, and what helm said about it. Pure. */
import { digestOf } from '../../engine/json.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import { chartVersionOf, isMigrated, standingOf } from '../cilium/standing.ts'
import { plannedChart } from '../release/installers.ts'
import type { PlanningContext } from '../steps/declare.ts'
import type { Rendering } from '../values/chart/facts.ts'
import { ciliumImages } from '../values/images.ts'
import { valuesAfterMove } from '../values/ordinary.ts'
import type { Values } from '../values/paths.ts'
import { busyboxOfLink } from '../values/portmap-link.ts'
import { type CiliumStage, ciliumValues } from '../values/values.ts'
import { withOwnRestart } from './stage.ts'
import { stagesOf } from './stages.ts'

export interface ValueSet {
  /** The id of its stage. The move has several sets. */
  stage: string
  /** Without secrets. */
  values: Values
  version: string
  /** Its key among the renderings. */
  digest: string
  /** undefined: helm was not asked. */
  rendering: Rendering | undefined
}

export const hasOwnValues = ({ wanted, values }: CiliumSettings): boolean =>
  wanted !== undefined || Object.keys(values).length > 0

const stagesOfMove = (cilium: CiliumSettings): CiliumStage[] =>
  cilium.move.kind === 'in-place'
    ? ['trial', 'enforcing']
    : ['beside', 'node-by-node', 'carrying', ...(cilium.auditPolicies ? (['auditing'] as const) : []), 'enforcing']

/** In the order of the run. */
export function valueSets(context: PlanningContext): ValueSet[] {
  const { inventory, facts } = context
  const { cilium } = inventory
  const isMoved = isMigrated(facts) && standingOf(facts).state !== 'restarting'
  const version = (isMoved && chartVersionOf(facts)) || cilium.version
  const ofMove = (isMoved ? [] : stagesOfMove(cilium)).map((stage) => ({
    id: 'move',
    values: stage === 'enforcing' ? valuesAfterMove(context) : ciliumValues(inventory, facts, stage),
  }))
  const later =
    cilium.wanted === undefined && !isMoved ? [] : withOwnRestart(stagesOf(context)).filter(({ id }) => id !== 'move')
  return [...ofMove, ...later].map(({ id, values }) => {
    const digest = digestOf({ values, version, chart: plannedChart(cilium.chart) })
    return { stage: id, values, version, digest, rendering: facts.chart?.renderings[digest] }
  })
}

/** The images in the manifests of the move, or of the stages after it. Without manifests: those that `migrate` names. */
export function imagesToPull(context: PlanningContext, of: 'move' | 'stages'): string[] {
  const sets = context.facts.chart === undefined ? [] : valueSets(context)
  const images = sets.flatMap(({ stage, rendering }) =>
    (stage === 'move') === (of === 'move') ? (rendering?.images ?? []) : [],
  )
  if (images.length > 0) return [...new Set(images)]
  if (of === 'stages') return busyboxOfLink(stagesOf(context).at(-1)?.values ?? {})
  return [...ciliumImages(context.inventory.cilium), ...busyboxOfLink(valuesAfterMove(context))]
}
