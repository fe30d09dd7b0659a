/** For cilium-revert-to-vxlan: a change of the routing that needs no operator, no first node and no working traffic. */

import type { z } from 'zod'
import { parseYaml } from '../../base/yaml-text.ts'
import { ciliumAgentsRestarted } from '../../changes/release/agents-restarted.ts'
import { guardedAgents } from '../../changes/release/guarded-steps.ts'
import { releaseChange, routing, values } from '../../changes/release/release-change.ts'
import { changesValues } from '../../changes/release/values-set.ts'
import { kubeProxyRuns } from '../../cluster/k3s/service-flags.ts'
import { routingInForce } from '../../cluster/values/routing-checks.ts'
import { edited, routingOf } from '../../cluster/values/routing-values.ts'
import { bind } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type PlanningContext, rollbackOnly, type StepTable, withOptions } from '../../model/steps/declare.ts'
import { minutes, onCluster } from '../../model/steps/step.ts'
import { agentsRollback } from './agents.ts'
import { singleStage } from './preset.ts'
import { podsApart } from './stage.ts'
import { stageSteps, strategyRestored } from './steps.ts'

const inStage = (given: PlanningContext & { values: z.output<typeof values> }) => ({
  ...given,
  stage: singleStage(given, given.values),
})

export const routingRepairSteps = {
  'agents-way-back': withOptions({ values }, (given) =>
    rollbackOnly({
      ...onCluster,
      title: "restart Cilium's agents with their former values",
      why: 'The agents read their values only when they start, so the former values must be back first.',
      operation: { ...agentsRollback(inStage(given), given.values !== 'services'), name: 'cilium.agents-way-back' },
      undoEffects: () => ['restores-values'],
      timeoutMs: minutes(10) + given.inventory.nodes.length * 30_000,
    }),
  ),

  'routing-values': withOptions({ values: routing }, (given) => ({
    ...stageSteps['stage-values'].body(inStage(given)),
    ...(given.values === 'repaired' && changesValues('repairs-routing')),
  })),

  /** Unlike `stage-agents`, it judges by the nodes' routes: after an incident, they may differ from the release's values. */
  agents: withOptions({ values: routing }, (given) => {
    const { after } = releaseChange(given, given.values)
    const outdated = given.facts.kube.cilium.agents.map(({ name }) => name)
    return guardedAgents({
      ...onCluster,
      title: 'Restart all Cilium agents at once, and wait until every node routes in the new mode',
      why: 'Nodes in different modes exchange no pod packets, so all nodes change together.',
      operation: bind(ciliumAgentsRestarted, () => ({ ...routingOf(after), outdated })),
      effects: ['restarts-agents'],
      risk: 'if an agent does not come back, pods on its node reach no other node',
      timeoutMs: minutes(10),
      outage: podsApart,
    })
  }),

  strategy: withOptions({ values }, (given) => strategyRestored(inStage(given))),

  'routing-in-force': withOptions({ values: routing }, (given) => {
    const { after } = releaseChange(given, given.values)
    // A repair that an earlier release planned switches the replacement off beside kube-proxy.
    const wanted = ({ kube }: Facts) =>
      given.values === 'repaired' && kubeProxyRuns(given.facts)
        ? edited(after, { kubeProxyReplacement: parseYaml(kube.cilium.chart?.values ?? '')?.kubeProxyReplacement })
        : after
    return {
      kind: 'gate',
      title: 'Every node routes in the new mode, and the release says so too',
      why: "The run reads each node's interfaces and routes.",
      reads: ['kube', 'network'],
      check: (now) => routingInForce(now, routingOf(after), wanted(now)),
      timeoutMs: minutes(2),
    }
  }),
} satisfies StepTable
