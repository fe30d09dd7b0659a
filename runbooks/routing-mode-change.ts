/**
 * Changes Cilium's routing from tunnel to native or back, whoever installed Cilium. All agents change at once. A rolling change
 * would cut pods on different nodes off from each other (cilium#9680, #36968), and one that stops half-way is the emergency that
 * cilium-revert-to-vxlan is for. kube-proxy, or its replacement, stays: native routing works with both, and a change would break
 * connections to Services (docs/facts/cilium.md#dangerous-values).
 */

import { z } from 'zod'
import { podsInRange } from '../src/cluster/cilium/pod-range-checks.ts'
import { isRouted, releaseFits, routingPhases } from '../src/cluster/cilium/routing-steps.ts'
import type { RoutingWanted } from '../src/cluster/cilium/routing-values.ts'
import { backUpDatastore } from '../src/cluster/datastore/steps.ts'
import type { Facts } from '../src/cluster/facts/facts.ts'
import { oneSegment } from '../src/cluster/host/network-checks.ts'
import { webhooksReachable } from '../src/cluster/pods/checks.ts'
import { resumeJobs, suspendJobs } from '../src/cluster/pods/steps.ts'
import { nodePortsSame } from '../src/cluster/policies/checks.ts'
import { backup } from '../src/cluster/steps/backups.ts'
import { type Gate, phase, preflightGate, wrongParams } from '../src/cluster/steps/step.ts'
import type { World } from '../src/cluster/steps/world.ts'
import type { Runbook } from '../src/engine/model.ts'
import { verified } from '../src/evidence/diagnosis/verification.ts'
import { recordAfter, recordBefore, startProbing, stopProbing } from '../src/evidence/outages/steps.ts'
import type { Inventory } from '../src/inventory/schema.ts'
import { clusterWhole, inventoryAgrees, nobodyInterferes } from './checks.ts'

const paramsSchema = z.strictObject({ to: z.enum(['native', 'tunnel']) })
type Params = z.infer<typeof paramsSchema>

function checks(inventory: Inventory, { to }: Params): Gate[] {
  return [
    inventoryAgrees(inventory, 'A node that the inventory lacks would stay in the old mode, cut off from the others.'),
    clusterWhole,
    releaseFits(inventory, to),
    ...(to === 'native'
      ? [
          preflightGate(
            'network-fits',
            'Every node reaches every other directly',
            'Without a tunnel, a route sends pod packets straight to the other node.',
            ['network', 'kube'],
            (facts) => [...oneSegment(facts), ...podsInRange(facts, inventory.cilium.podCidr)],
          ),
        ]
      : []),
    nobodyInterferes,
    preflightGate(
      'agents-can-start',
      'No webhook refuses new agents',
      'Agents are pods, and they are created while pods on different nodes do not reach each other.',
      ['obstacles', 'kube'],
      webhooksReachable,
    ),
    preflightGate(
      'clients-known',
      'Policies see the same clients',
      'Who a policy sees behind a NodePort depends on the routing.',
      ['kube'],
      nodePortsSame,
    ),
  ]
}

export function routingModeChange(inventory: Inventory): Runbook<Facts, World, Params> {
  const wanted = ({ to }: Params): RoutingWanted => ({ mode: to, podCidr: inventory.cilium.podCidr })
  return {
    name: 'routing-mode-change',
    description: "Change Cilium's routing from tunnel to native or back, on all nodes at once",
    parseParams(input) {
      const parsed = paramsSchema.safeParse(input ?? {})
      if (parsed.success) return parsed.data
      throw wrongParams('routing-mode-change', parsed.error, 'The only parameter is --to native or --to tunnel')
    },
    finished: (facts, params) => isRouted(inventory, facts, wanted(params)),
    phases: (params, facts) => [
      phase('checks', 'Checks', checks(inventory, params)),
      phase('evidence', 'Evidence before', [recordBefore]),
      phase('safety', 'Safety', [backup, ...backUpDatastore(inventory), startProbing]),
      phase('quiet', 'Quiet', [suspendJobs]),
      ...routingPhases(inventory, facts, wanted(params)),
      phase('validate', 'Validate', [resumeJobs, stopProbing, recordAfter, verified(inventory, 'blocks')]),
    ],
  }
}
