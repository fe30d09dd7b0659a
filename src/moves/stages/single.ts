/** A stage's steps, under the ids that they have in kube-proxy-replacement, routing-mode-change and cilium-revert-to-vxlan. */

import type { z } from 'zod'
import { parseYaml } from '../../base/yaml-text.ts'
import { ciliumAgentsRestarted } from '../../changes/release/agents-restarted.ts'
import { releaseChangeable } from '../../changes/release/checks.ts'
import { guardedAgents } from '../../changes/release/guarded-steps.ts'
import { releaseChange, routing, values } from '../../changes/release/release-change.ts'
import { agentsEverywhere } from '../../cluster/cilium/agent-checks.ts'
import { firewallKept } from '../../cluster/firewall/checks.ts'
import { kubeProxyRuns } from '../../cluster/k3s/service-flags.ts'
import { routedCallersAdmitted } from '../../cluster/policies/node-port-calls.ts'
import { clientsKeptInTunnel } from '../../cluster/policies/node-ports.ts'
import { devicesFit } from '../../cluster/values/device-checks.ts'
import { routingInForce, routingValuesSafe } from '../../cluster/values/routing-checks.ts'
import { edited, routingOf } from '../../cluster/values/routing-values.ts'
import { bind, type Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type PlanningContext, rollbackOnly, type StepTable, wave, withOptions } from '../../model/steps/declare.ts'
import { about, namesOf } from '../../model/steps/finding.ts'
import { type ChangeBody, minutes, onCluster, preflightGate } from '../../model/steps/step.ts'
import { formerFlowsKept } from '../flows/checks.ts'
import { apiPaths } from '../preflight/goal.ts'
import { apiWithoutServices, servicesSafe } from '../preflight/kube-proxy-checks.ts'
import { localNodePortsLost } from '../preflight/local-addresses.ts'
import { nodesAcceptRoutedPods } from '../preflight/pods-accepted.ts'
import { agentsRollback } from './agents.ts'
import { checkedValues } from './as-run.ts'
import { chartConfigFits } from './chart-config-checks.ts'
import { configEditsKept, otherConfigEditsKept } from './config-edits.ts'
import { servedAsBefore } from './kube-proxy-steps.ts'
import { outsideConnectionsEnd, servedWithoutKubeProxy } from './services.ts'
import { podsApart, type Stage } from './stage.ts'
import { stageSteps, strategyRestored } from './steps.ts'

/** The stage that makes one change to the installed release, and keeps its other values. */
export function singleStage(context: PlanningContext, wanted: z.output<typeof values>): Stage {
  const { before, after } = releaseChange(context, wanted)
  const stage = { before: parseYaml(before) ?? {}, values: parseYaml(after), text: after, isTested: true }
  return wanted === 'services'
    ? { ...stage, id: 'services', title: 'Cilium serves Services', outage: outsideConnectionsEnd }
    : { ...stage, id: 'routing', title: 'Change the routing mode', outage: podsApart, isAtOnce: true }
}

const inStage = (context: PlanningContext, wanted: z.output<typeof values>) => ({
  ...context,
  stage: singleStage(context, wanted),
})

/** Programs read the names of operations in plans, so each step keeps its own. */
const withOperationName = <Body extends ChangeBody>(name: string, body: Body): Body => ({
  ...body,
  operation: { ...body.operation, name },
})

/** Native routing needs the pod range there. */
function ownRangeKept({ before, values }: Stage): Finding[] {
  const key = 'ipv4NativeRoutingCIDR'
  if ([before[key], values[key]].includes(undefined) || before[key] === values[key]) return []
  return [
    about('values-dropped', 'the installed values stay, unless your file changes them').harms(
      namesOf('value-dropped', [key]),
      `${key} is ${before[key]}, and the run would replace it by the pod range ${values[key]}. That network would then see the nodes' addresses`,
      `first give ${key} a range that also contains ${values[key]}`,
    ),
  ]
}

function releaseFitsNodes(
  facts: Facts,
  { inventory, facts: planned }: PlanningContext,
  wanted: z.output<typeof values>,
): Finding[] {
  if (facts.kube.cilium.chart === null) return []
  const stage = singleStage({ inventory, facts }, wanted)
  // After a change that stopped half-way, the tunnel's port is no news.
  const hasTunnel = Object.values(facts.nodes).some(({ network }) =>
    network.links.some(({ name }) => name === 'cilium_vxlan'),
  )
  const context = { inventory, facts: planned }
  return [
    ...chartConfigFits({ inventory, facts }, stage.before, stage.values),
    ...(wanted === 'repaired' ? otherConfigEditsKept(facts) : configEditsKept(facts)),
    ...devicesFit(facts, stage.values, stage.before, wanted === 'services' && kubeProxyRuns(planned)),
    ...(wanted === 'services' ? servedWithoutKubeProxy(facts, inventory, stage.values) : ownRangeKept(stage)),
    ...(wanted === 'repaired' && hasTunnel ? [] : firewallKept(facts, inventory, stage.before, stage.values)),
    ...(wanted === 'repaired'
      ? []
      : formerFlowsKept(context, [{ stage: stage.id, ...checkedValues(context, stage.values) }])),
  ]
}

export const singleStageSteps = {
  'release-fits': withOptions({ values }, ({ inventory, facts: planned, values }) =>
    values === 'services'
      ? preflightGate({
          title: "Cilium's release can be changed, and its agents need no kube-proxy",
          why: "A Cilium agent that can't reach the API never starts, and its node has no Services.",
          reads: [
            'kube',
            'operator',
            'k3s',
            'host',
            'network',
            'netfilter',
            'kernel',
            'obstacles',
            ...apiPaths(inventory),
          ],
          check: (facts) => [
            ...releaseChangeable(facts, inventory.cilium),
            ...agentsEverywhere(facts),
            ...servicesSafe(facts),
            ...apiWithoutServices(facts, inventory),
            ...releaseFitsNodes(facts, { inventory, facts: planned }, values),
          ],
        })
      : preflightGate({
          title: "Cilium's release can be changed, and its values fit the new mode",
          why: 'With values that do not fit, no Cilium agent would start again on any node.',
          reads: ['kube', 'operator', 'k3s', 'host', 'kernel', 'network', 'netfilter'],
          check: (facts) => [
            ...releaseChangeable(facts, inventory.cilium),
            ...agentsEverywhere(facts),
            ...routingValuesSafe(facts, inventory, values === 'native' ? 'native' : 'tunnel'),
            ...(values === 'native' && facts.kube.cilium.config?.['kube-proxy-replacement'] !== 'true'
              ? localNodePortsLost(facts, planned.formerFlows)
              : []),
            ...(values === 'native' && facts.kube.cilium.config?.['routing-mode'] !== 'native'
              ? [
                  ...nodesAcceptRoutedPods(facts, inventory.cilium.move, planned),
                  ...routedCallersAdmitted(facts, inventory, planned.formerFlows),
                ]
              : []),
            ...(values === 'native' ? [] : clientsKeptInTunnel(facts)),
            ...releaseFitsNodes(facts, { inventory, facts: planned }, values),
          ],
        }),
  ),

  'sysctls-way-back': withOptions({ values }, (given) =>
    stageSteps['stage-sysctls-back'].body(inStage(given, given.values)),
  ),

  'agents-way-back': withOptions({ values }, (given) =>
    withOperationName(
      'cilium.agents-way-back',
      given.values === 'services'
        ? stageSteps['stage-agents-back'].body(inStage(given, 'services'))
        : rollbackOnly({
            ...onCluster,
            title: "restart Cilium's agents in their former routing mode",
            why: 'The agents read their routing mode only when they start, so the former values must be back first.',
            operation: agentsRollback(inStage(given, given.values)),
            undoEffects: () => ['restores-values'],
            timeoutMs: minutes(10),
          }),
    ),
  ),

  'services-values': (context) => stageSteps['stage-values'].body(inStage(context, 'services')),

  services: withOptions({ wave }, (given) =>
    withOperationName(
      'cilium.agent-recreated',
      stageSteps['stage-agents'].body({ ...given, stage: singleStage(given, 'services') }),
    ),
  ),

  served: withOptions({ wave }, servedAsBefore),

  'routing-values': withOptions({ values: routing }, (given) =>
    stageSteps['stage-values'].body(inStage(given, given.values)),
  ),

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

  strategy: withOptions({ values }, (given) => strategyRestored(inStage(given, given.values))),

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
