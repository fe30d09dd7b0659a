import { chartVersionOf } from '../cluster/cilium/standing.ts'
import { closestTestText } from '../cluster/cilium/tested.ts'
import { unusualNetwork } from '../cluster/flannel/network.ts'
import type { Plan } from '../engine/model.ts'
import { inPlaceRunbook, valuesRunbook } from '../inventory/runbook-name.ts'
import type { Inventory } from '../inventory/schema.ts'
import type { Facts } from '../model/facts/facts.ts'
import { restartsPods } from './moves.ts'

/**
 * The line `tested` of a plan's summary. It is not stored in the plan, because it describes this release and not the run.
 * @returns undefined for a runbook that is no move to Cilium
 */
export function testedLine({ plan, facts }: { plan: Plan; facts: Facts }, { cilium }: Inventory): string | undefined {
  if (restartsPods(plan.runbook)) return 'less than the move in place, and only with builds from source: docs/status.md'
  if (plan.runbook !== inPlaceRunbook && plan.runbook !== valuesRunbook) return undefined
  return closestTestText({
    k3s: facts.kube.version ?? '',
    cilium: chartVersionOf(facts) ?? cilium.version,
    servers: Object.values(facts.nodes).filter(({ unit }) => unit.role === 'server').length,
    network: unusualNetwork(facts),
  })
}
