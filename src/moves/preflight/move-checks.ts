/** What pods need of each way to move them. */
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import {
  budgetsAllow,
  nfsThroughServices,
  podsEndSoon,
  podsStartAgain,
  volumesSafe,
  webhooksReachable,
  webhooksStayReachable,
} from './pod-checks.ts'

export const podsCanRestart = (facts: Facts, inventory: Inventory): Finding[] => [
  ...podsStartAgain(facts),
  ...podsEndSoon(facts),
  ...budgetsAllow(facts),
  ...webhooksReachable(facts),
  ...volumesSafe(facts, inventory),
]

export const podsKeepRunning = (facts: Facts, { cilium }: Inventory): Finding[] => [
  ...webhooksStayReachable(facts),
  ...(cilium.kubeProxyReplacement ? nfsThroughServices(facts) : []),
]
