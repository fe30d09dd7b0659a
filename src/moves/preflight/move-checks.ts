/** What pods need of each way to move them. */

import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { waves } from '../../model/steps/waves.ts'
import { budgetsAllow, podsEndSoon, podsStartAgain, webhooksReachable, webhooksStayReachable } from './pod-checks.ts'
import { nfsThroughServices, volumesSafe } from './volume-checks.ts'

const mountsGoOn = (facts: Facts, { cilium }: Inventory): Finding[] =>
  cilium.kubeProxyReplacement ? nfsThroughServices(facts) : []

/** @param isWaveAtOnce the nodes of a wave restart their pods at the same time */
export const podsCanRestart = (facts: Facts, inventory: Inventory, isWaveAtOnce = false): Finding[] => [
  ...podsStartAgain(facts),
  ...podsEndSoon(facts),
  ...budgetsAllow(facts, isWaveAtOnce ? waves({ inventory }).map(({ nodes }) => nodes) : []),
  ...webhooksReachable(facts),
  ...volumesSafe(facts),
  ...mountsGoOn(facts, inventory),
]

export const podsKeepRunning = (facts: Facts, inventory: Inventory): Finding[] => [
  ...webhooksStayReachable(facts),
  ...mountsGoOn(facts, inventory),
]
