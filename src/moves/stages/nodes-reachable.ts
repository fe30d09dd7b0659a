/** Gives an installed Cilium the value that lets pods reach the nodes beside ServiceLB. */

import { sameValues } from '../../base/yaml-text.ts'
import { guardedAgents } from '../../changes/release/guarded-steps.ts'
import { releaseOf } from '../../changes/release/release-change.ts'
import { changesValues, type ReleaseRef, setValues, valuesInForce } from '../../changes/release/values-set.ts'
import { withCilium } from '../../cluster/cilium/predicted.ts'
import { dropsOtherPorts } from '../../cluster/cilium/release-table.ts'
import { lackingValues } from '../../cluster/values/node-addresses.ts'
import { edited, markedFor, markOf } from '../../cluster/values/routing-values.ts'
import { bind, CLUSTER, type Operation, type TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type PlanningContext, type StepTable, withTraits } from '../../model/steps/declare.ts'
import { minutes, onCluster } from '../../model/steps/step.ts'
import { readKube, type World } from '../../model/steps/world.ts'
import { agentRestartMs } from '../waves/agents.ts'
import { inWaves, wavesTakeMs } from '../waves/in-waves.ts'
import { rollOut } from '../waves/roll-out.ts'

interface Change {
  release: ReleaseRef
  before: string
  after: string
}

const mark = 'nodes-reachable'

/** The release has a mark until the last agent has restarted, so that a plan sees what is left to do. */
async function giveValues(world: World, release: ReleaseRef, values: string, task: TaskContext): Promise<void> {
  await setValues(world, { ...release, values: markedFor(values, mark) }, task)
  await rollOut(world, task, { waves: inWaves(world.inventory, { isChecked: false }) })
  await setValues(world, { ...release, values }, task)
}

const nodesReachable: Operation<Facts, World, ReleaseRef, Change> = {
  name: 'cilium.nodes-reachable',
  reads: ['kube', 'k3s'],
  diff(facts, _target, release) {
    const before = facts.kube.cilium.chart?.values ?? ''
    if (markOf(before) === mark) return { release, before, after: markedFor(before, undefined) }
    const lacking = lackingValues(facts, release.version)
    return 'defaultLBServiceIPAM' in lacking ? { release, before, after: edited(before, lacking) } : null
  },
  predict(facts, _target, { after: values }) {
    const { cilium } = facts.kube
    return withCilium(facts, { chart: cilium.chart && { ...cilium.chart, values } })
  },
  fingerprint: ({ release }) => release.version,
  render: ({ release, before, after }) => ({
    summary: `change the values of Cilium ${release.version}, and restart its agents a few nodes at a time`,
    diffs: [{ subject: 'values of the chart kube-system/cilium', before, after }],
  }),
  apply: (world, _target, { release, after }, task) => giveValues(world, release, after, task),
  verify: (world, _target, { after }, task) => valuesInForce(world, after, task),
  undo: {
    how: 'restore the old values, and restart the agents a few nodes at a time',
    async run(world, _target, { release, before }, task) {
      const { chart } = (await readKube(world)).cilium
      if (!chart || !sameValues(chart.values, before)) await giveValues(world, release, before, task)
    },
  },
}

/** The release's values after that step. */
export const valuesOnceReachable = (context: PlanningContext): string =>
  nodesReachable.diff(context.facts, CLUSTER, releaseOf(context))?.after ??
  context.facts.kube.cilium.chart?.values ??
  ''

export const nodesReachableSteps = {
  'nodes-reachable': withTraits({ undoneIn: 'stages' }, (context) =>
    guardedAgents({
      ...onCluster,
      title: 'Let pods reach the nodes whose addresses ServiceLB publishes',
      why: `From ${dropsOtherPorts.first} on, Cilium drops packets to a load balancer's address on every port that no Service uses.`,
      operation: bind(nodesReachable, () => releaseOf(context)),
      ...(nodesReachable.diff(context.facts, CLUSTER, releaseOf(context)) && changesValues('restarts-agents')),
      risk: "Cilium's agents restart. Pods stay connected, and policies stay enforced",
      afterwards: () => "Cilium's own pools give addresses only to Services with one of its loadBalancerClasses",
      timeoutMs: minutes(10) + context.inventory.nodes.length * 30_000,
      takesMs: 20_000 + wavesTakeMs(inWaves(context.inventory, { isChecked: false }), context.facts, agentRestartMs),
    }),
  ),
} satisfies StepTable
