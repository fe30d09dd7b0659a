import type { Outage } from '../../engine/model.ts'
import { announcements } from '../../model/steps/announcements.ts'

/** From ServiceLB to a pool: the time from the last restart of K3s until Cilium announces the new addresses. */
export const addressesAway: Outage = {
  what: announcements['addresses-away'],
  expectedMs: 30_000,
}
