/** From which load balancer the addresses move, if from any. */

import { serviceLbRuns } from '../../cluster/k3s/service-flags.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { layoutOfMetalLb } from './from-metallb.ts'
import { type Layout, layoutOfPool } from './layout.ts'
import { isStopped } from './metallb-off.ts'

/** null: there is no MetalLB, and the inventory names no pool. */
export function layoutOf(facts: Facts, { cilium }: Inventory): Layout | null {
  const metalLb = facts.balancers?.metalLb
  if (metalLb) return layoutOfMetalLb(facts, metalLb)
  return cilium.loadBalancerPool === undefined ? null : layoutOfPool(facts, cilium.loadBalancerPool)
}

export const isAnnouncing = ({ kube }: Facts): boolean => kube.cilium.config?.['enable-l2-announcements'] === 'true'

/**
 * Whose addresses are still to move. Once they have, the pools and policies are the person's, whatever they say by now. So are those
 * of a Cilium that announced without us.
 */
export function addressesToMove({ facts, inventory }: PlanningContext): Layout['from'] | null {
  const { metalLb, pools = [], policies = [], isOperatorOff } = facts.balancers ?? {}
  if (isAnnouncing(facts) && pools.some(({ ours }) => !ours)) return null
  const isFormerOff = metalLb ? isStopped(metalLb) : !serviceLbRuns(facts)
  if (isFormerOff && pools.length > 0 && policies.length > 0 && !isOperatorOff) return null
  return layoutOf(facts, inventory)?.from ?? null
}
