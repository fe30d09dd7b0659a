import { bind, CLUSTER } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../facts/facts.ts'
import { type Change, type Gate, minutes, phase, preflightGate } from '../steps/step.ts'
import { agentsEverywhere } from './agent-checks.ts'
import { ciliumAgentsRestarted } from './agents-restarted.ts'
import { guardedAgents } from './guarded-steps.ts'
import { releaseChangeable } from './release-checks.ts'
import { routingInForce, routingValuesSafe } from './routing-checks.ts'
import {
  configProblem,
  type RoutingMode,
  type RoutingWanted,
  routingOf,
  sameValues,
  withRouting,
} from './routing-values.ts'
import { presentRelease, valuesSteps } from './values-steps.ts'

/** The release with its present values, and with the wanted ones. */
function releaseOf(inventory: Inventory, facts: Facts, wanted: RoutingWanted) {
  const { release, before } = presentRelease(inventory, facts)
  return { release, before, after: withRouting(before, wanted) }
}

export const releaseFits = ({ cilium }: Inventory, mode: RoutingMode): Gate =>
  preflightGate(
    'release-fits',
    "Cilium's release can be changed, and its values fit the new mode",
    'With values that do not fit, no agent would start again on any node.',
    ['kube', 'operator', 'k3s'],
    (facts) => [...releaseChangeable(facts, cilium), ...agentsEverywhere(facts), ...routingValuesSafe(facts, mode)],
  )

/** Whether release, ConfigMap, agents and nodes are all in this mode. */
export function isRouted(inventory: Inventory, facts: Facts, wanted: RoutingWanted): boolean {
  const { before, after } = releaseOf(inventory, facts, wanted)
  return (
    facts.kube.cilium.chart !== null &&
    sameValues(before, after) &&
    configProblem(facts.kube.cilium.config, after) === null &&
    ciliumAgentsRestarted.diff(facts, CLUSTER, { ...routingOf(after), outdated: [] }) === null
  )
}

/**
 * First changes the release's values without a restart, then restarts all agents at once. A rolling change is impossible: nodes
 * in different modes exchange no pod packets, and a change that stops half-way leaves them so (cilium#9680).
 * @param facts as read for the plan
 */
export function routingPhases(inventory: Inventory, facts: Facts, wanted: RoutingWanted) {
  const { release, before, after } = releaseOf(inventory, facts, wanted)
  const { wayBack, values, strategy } = valuesSteps(
    { release, before, after },
    {
      wayBack: {
        title: 'On rollback: restart the agents in their former mode',
        why: 'They read their mode only when they start, so the former values must be back first.',
      },
      values: {
        id: 'routing-values',
        why: 'If agents restarted one by one, pods on nodes in different modes could not reach each other.',
        risk: 'an agent that restarts by itself before the next step, after a crash or a boot, is alone in the new mode',
      },
    },
  )
  const outdated = facts.kube.cilium.agents.map(({ name }) => name)
  const restart: Change = guardedAgents({
    kind: 'change',
    targets: () => [CLUSTER],
    order: 'serial',
    id: 'agents',
    title: 'Restart all agents at once, and wait until every node routes in the new mode',
    why: 'Nodes in different modes exchange no pod packets, so all change together.',
    operation: bind(ciliumAgentsRestarted, () => ({ ...routingOf(after), outdated })),
    risk: 'if an agent does not come back, pods on its node reach no other node',
    timeoutMs: minutes(10),
    outage: { what: 'pods on different nodes', expectedMs: 30_000 },
  })
  const there: Gate = {
    kind: 'gate',
    id: 'routing-in-force',
    title: 'Every node routes in the new mode, and the release says so too',
    why: "Read from each node's links and routes.",
    reads: ['kube', 'network'],
    check: (now) => routingInForce(now, routingOf(after), after),
    timeoutMs: minutes(2),
  }
  return [
    phase('routing', 'Change the routing', [wayBack, values, restart, strategy]),
    phase('proof', 'Check the routing', [there]),
  ]
}
