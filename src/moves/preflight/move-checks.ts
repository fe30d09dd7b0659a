/** What pods need of each way to move them. */
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { budgetsAllow, podsEndSoon, podsStartAgain, webhooksReachable, webhooksStayReachable } from './pod-checks.ts'
import { nfsThroughServices, volumesSafe } from './volume-checks.ts'

const mountsGoOn = (facts: Facts, { cilium }: Inventory): Finding[] =>
  cilium.kubeProxyReplacement ? nfsThroughServices(facts) : []

export const podsCanRestart = (facts: Facts, inventory: Inventory): Finding[] => [
  ...podsStartAgain(facts),
  ...podsEndSoon(facts),
  ...budgetsAllow(facts),
  ...webhooksReachable(facts),
  ...volumesSafe(facts),
  ...mountsGoOn(facts, inventory),
]

export const podsKeepRunning = (facts: Facts, inventory: Inventory): Finding[] => [
  ...webhooksStayReachable(facts),
  ...mountsGoOn(facts, inventory),
]
