/** Every set of values that the chart gets on the way, and what helm said about it. Pure. */
import { keepingLast } from '../../base/cached.ts'
import { ciliumImages } from '../../cluster/values/images.ts'
import { valuesAfterMove } from '../../cluster/values/ordinary.ts'
import { busyboxOfLink } from '../../cluster/values/portmap-link.ts'
import { withMatchMode } from '../../cluster/values/range-matching.ts'
import { type CiliumStage, ciliumValues } from '../../cluster/values/values.ts'
import type { CiliumSettings } from '../../inventory/schema.ts'
import type { Rule } from '../../model/rules/rule.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { type CheckedValues, checkedValues, isMoved, yourValues } from './as-run.ts'
import { withOwnRestart } from './stage.ts'
import { stagesOf } from './stages.ts'

export interface ValueSet extends CheckedValues {
  /** The id of its stage. The move has several sets. */
  stage: string
}

export const hasOwnValues = ({ inventory: { cilium }, preset }: PlanningContext): boolean =>
  preset === undefined && (cilium.wanted !== undefined || Object.keys(cilium.values).length > 0)

/** What the rules that judge these sets have in common. */
export const aboutOwnValues = {
  about: ['installs-cilium', ...yourValues],
  step: 'values-fit',
  when: hasOwnValues,
  onlyAtStart: true,
} satisfies Partial<Rule>

const stagesOfMove = (cilium: CiliumSettings): CiliumStage[] =>
  cilium.move.kind === 'in-place'
    ? ['trial', 'enforcing']
    : ['beside', 'node-by-node', 'carrying', ...(cilium.auditPolicies ? (['auditing'] as const) : []), 'enforcing']

/** In the order of the run. */
export function valueSets(context: PlanningContext): ValueSet[] {
  const { inventory, facts, preset } = context
  if (preset) return [{ stage: preset.id, ...checkedValues(context, preset.values) }]
  const { cilium } = inventory
  const ofMove = (isMoved(facts) ? [] : stagesOfMove(cilium)).map((stage) => ({
    id: 'move',
    values: stage === 'enforcing' ? valuesAfterMove(context) : ciliumValues(withMatchMode(context), facts, stage),
  }))
  const later =
    cilium.wanted === undefined && !isMoved(facts)
      ? []
      : withOwnRestart(stagesOf(context)).filter(({ id }) => id !== 'move')
  return [...ofMove, ...later].map(({ id, values }) => ({ stage: id, ...checkedValues(context, values) }))
}

/** The images in the manifests of the move, or of the stages after it. Without manifests: those that `migrate` names. */
function imagesOf(context: PlanningContext, of: 'move' | 'stages'): string[] {
  const sets = context.facts.chart === undefined ? [] : valueSets(context)
  const images = sets.flatMap(({ stage, rendering }) =>
    (stage === 'move') === (of === 'move') ? (rendering?.images ?? []) : [],
  )
  if (images.length > 0) return [...new Set(images)]
  if (of === 'stages') return busyboxOfLink(stagesOf(context).at(-1)?.values ?? {})
  return [...ciliumImages(context.inventory.cilium), ...busyboxOfLink(valuesAfterMove(context))]
}

const imagesFor = {
  move: keepingLast((context: PlanningContext) => imagesOf(context, 'move')),
  stages: keepingLast((context: PlanningContext) => imagesOf(context, 'stages')),
}

/** A step asks this for each node, and the values behind the answer depend on all nodes. */
export const imagesToPull = (context: PlanningContext, of: 'move' | 'stages'): string[] => [...imagesFor[of](context)]
