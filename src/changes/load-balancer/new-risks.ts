/** What addresses depend on once Cilium announces them. Pure. */

import { needsEveryMember } from '../../cluster/datastore/health.ts'
import type { Finding } from '../../engine/model.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { about } from '../../model/steps/finding.ts'
import { nodesOfRole } from '../../model/steps/step.ts'
import { addressesToMove } from './origin.ts'
import { poolFree } from './pool-answers.ts'

export const needApiCheck = about('addresses-need-api', 'LoadBalancer addresses answer while one server is down')

/** A node announces an address only while it renews that address' lease in the API (cilium#40735). */
function answerWithoutApi({ facts }: PlanningContext): Finding[] {
  const isAlone = nodesOfRole(facts, 'server').length === 1
  if (!isAlone && !needsEveryMember(facts)) return []
  const detail = `Cilium announces LoadBalancer addresses only while the API answers. So they will stop answering whenever K3s restarts or is down on ${isAlone ? 'the only server' : 'one of the two servers'}, even if their pods run elsewhere`
  const fix = `if they must answer then, use three servers, or keep ${facts.balancers?.metalLb ? 'MetalLB' : 'ServiceLB'}`
  const isInUse = facts.balancers?.services.some(({ addresses }) => addresses.length > 0) ?? true
  return [isInUse ? needApiCheck.harms(['addresses-need-api'], detail, fix) : needApiCheck.warns(detail, fix)]
}

/** From the plan's facts: only a plan asks the network. */
export function announcingSafe(context: PlanningContext): Finding[] {
  const { facts, inventory } = context
  if (addressesToMove(context) === null) return []
  const pool = facts.balancers?.metalLb ? undefined : inventory.cilium.loadBalancerPool
  return [...(pool === undefined ? [] : [poolFree(facts, pool)]), ...answerWithoutApi(context)]
}
