/** The flows of a run's plan, and what the nodes have seen of them. Pure. */

import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { judgeFlows } from '../../traffic/flows/states.ts'
import { valueSets } from '../stages/value-sets.ts'

/** Whether the nodes watch the flows in this run. */
export const watchesFlows = ({ facts, inventory }: PlanningContext): boolean =>
  facts.flows !== undefined && inventory.cilium.move.kind === 'in-place'

/** null: the run has no flows, or `now` was read without `traffic`. */
export function judgedNow(context: PlanningContext, { kube, traffic }: Facts): ReturnType<typeof judgeFlows> | null {
  const { flows } = context.facts
  return flows === undefined || traffic === undefined ? null : judgeFlows(context, valueSets, flows, kube, traffic)
}
