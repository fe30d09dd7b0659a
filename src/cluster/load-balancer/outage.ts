import type { Outage } from '../../engine/model.ts'

/** From ServiceLB to a pool: the time from the last restart of K3s until Cilium announces the new addresses. */
export const addressesAway: Outage = {
  what: 'LoadBalancer Services, until clients use the new addresses',
  expectedMs: 30_000,
}
