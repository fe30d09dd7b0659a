/** The steps of one stage: new values while the agents are held back, a restart wave by wave, and the former strategy. */
import { z } from 'zod'
import { bind, CLUSTER } from '../../engine/model.ts'
import { inYaml } from '../../inventory/problems.ts'
import { guardedAgents } from '../agents/guarded-steps.ts'
import { releaseOf } from '../agents/release-change.ts'
import { agentsEverywhere } from '../cilium/agent-checks.ts'
import { isMigrated } from '../cilium/health.ts'
import { ciliumPodRange } from '../cilium/kept-range.ts'
import { heldBack } from '../cilium/routing-values.ts'
import { guardedRules } from '../cleanup/guarded-steps.ts'
import { netfilterPurged } from '../cleanup/purge.ts'
import { sysctlsWayBack } from '../cleanup/sysctls.ts'
import type { Facts } from '../facts/facts.ts'
import { flagsEditable } from '../k3s/flag-checks.ts'
import { kubeProxyRuns, withoutKubeProxy } from '../k3s/service-flags.ts'
import { virtualAddressMoves } from '../k3s/virtual-address.ts'
import { nodePortsSame } from '../policies/node-ports.ts'
import { apiPaths } from '../preflight/goal.ts'
import { hostPorts } from '../preflight/host-ports.ts'
import { firewalldLetsCiliumServe, stickyServices } from '../preflight/kube-proxy-checks.ts'
import { limitsWithoutKubeProxy } from '../preflight/kube-proxy-limits.ts'
import { serviceLbBypassed } from '../preflight/local-addresses.ts'
import { oneSegment } from '../preflight/network-checks.ts'
import { nfsThroughServices } from '../preflight/pod-checks.ts'
import { releaseChangeable } from '../release/checks.ts'
import { ciliumValuesSet } from '../release/values-set.ts'
import {
  nodesFor,
  rollbackOnly,
  type StepContext,
  type StepTable,
  type Wave,
  wave,
  withOptions,
} from '../steps/declare.ts'
import { all, minutes, preflightGate } from '../steps/step.ts'
import { waves } from '../steps/waves.ts'
import { devicesFit } from '../values/device-checks.ts'
import { k3sValues, valuesAtEnd, valuesAtStart } from '../values/ends.ts'
import { nodesSparedAtEnd } from '../values/node-addresses.ts'
import { ciliumNodePorts } from '../values/node-ports.ts'
import { podsInRange } from '../values/pod-range-checks.ts'
import { movedPodsForward, podAddressesAllowed } from '../values/routing-checks.ts'
import { valuesText } from '../values/values.ts'
import { agentRestarted, operatorRestarted, stageWayBack } from './agents.ts'
import { apiAtEnd, stagesProved, valuesReachable } from './checks.ts'
import { hasPortmap, portmapWayBack } from './host-ports.ts'
import { servedAsBefore } from './kube-proxy-steps.ts'
import { canFreeDevices, devicesFreed, masqueradeMeanwhile, routesMeanwhile } from './meanwhile.ts'
import { inForce } from './settings.ts'
import { type Stage, stagesOf } from './stages.ts'

/** One of `stagesOf`. Its id takes the place of `stage` in a step's id. */
export const stage = z.custom<Stage>((given) => typeof Object(given).id === 'string', 'one of stagesOf(context)')

/** The nodes in the order in which their agents restart. */
export const wavesOf = (context: StepContext, { isAtOnce }: Stage): Wave[] =>
  isAtOnce ? [{ number: 1, nodes: context.inventory.nodes.map(({ name }) => name) }] : waves(context)

const onCluster = { kind: 'change', targets: () => [CLUSTER], order: 'serial' } as const
const dropsPortmap = ({ before, values }: Stage) => hasPortmap(before) && !hasPortmap(values)

type Given = StepContext & { stage: Stage }

function masqueradeRule({ inventory, facts, stage }: Given, isThere: boolean) {
  const pods = ciliumPodRange(facts, inventory.cilium.move)
  const notTo = String(stage.values.ipv4NativeRoutingCIDR || pods)
  return {
    kind: 'change',
    operation: bind(masqueradeMeanwhile, () => ({ isThere, pods, notTo })),
    targets: all,
    order: 'parallel',
    risk: 'none',
    timeoutMs: minutes(1),
    when: () => inForce(stage.values, 'enableIPv4Masquerade') !== false,
  } as const
}

const routesCopy = ({ stage }: Given, what: 'add' | 'delete') =>
  ({
    operation: routesMeanwhile(what),
    targets: all,
    order: 'parallel',
    timeoutMs: minutes(1),
    when: () => !stage.isAtOnce,
  }) as const

/** What the plan says first of the last stage. */
function addedValues(context: StepContext): string {
  const added = k3sValues(context).map(({ path, value, why }) => {
    const text = inYaml(value)
    return `${path}${text.length > 30 ? '' : `: ${text}`} (${why})`
  })
  return added.length === 0
    ? 'Cilium has exactly your values'
    : `Cilium has your values, and these, which your file should get too: ${added.join('; ')}`
}

function stagesFit(context: StepContext, now: Facts) {
  const { inventory, facts } = context
  const [stages, end] = [stagesOf(context), valuesAtEnd(context)]
  const has = (id: string) => stages.some((one) => one.id === id)
  const restarts = [
    ...(has('move') ? ['the move'] : []),
    ...(has('services') && kubeProxyRuns(facts) ? ['the step kube-proxy-off-servers'] : []),
  ]
  const withoutProxy = { ...inventory, cilium: { ...inventory.cilium, kubeProxyReplacement: true } }
  return [
    ...valuesReachable(context),
    ...stagesProved(stages, releaseOf(context).version),
    ...apiAtEnd(context, now),
    ...virtualAddressMoves(now, restarts),
    ...devicesFit(now, end, isMigrated(facts) ? valuesAtStart(context) : undefined),
    ...nodesSparedAtEnd(now, inventory.cilium, end),
    ...(isMigrated(facts)
      ? [
          ...releaseChangeable(now, inventory.cilium),
          ...agentsEverywhere(now),
          ...podsInRange(now, inventory.cilium.move),
        ]
      : []),
    ...(has('services')
      ? [
          ...flagsEditable(now, () => withoutKubeProxy),
          ...firewalldLetsCiliumServe(now),
          ...limitsWithoutKubeProxy(now, end),
          ...serviceLbBypassed(now, inventory.cilium),
          ...hostPorts(now, withoutProxy, ciliumNodePorts(end) ?? undefined),
          ...nfsThroughServices(now),
          ...stickyServices(now),
        ]
      : []),
    ...(has('native-routing') ? [...oneSegment(now), podAddressesAllowed()] : []),
    ...(has('native-routing') && inventory.cilium.move.kind === 'in-place' ? [movedPodsForward()] : []),
    // The move's own checks have it.
    ...(!has('move') && (has('services') || has('native-routing')) ? nodePortsSame(now) : []),
  ]
}

export const stageSteps = {
  'stages-fit': (context) =>
    preflightGate({
      title: 'The stages lead to your values',
      why: 'Better now than after the move.',
      reads: [
        'kube',
        'k3s',
        'unit',
        'host',
        'kernel',
        'network',
        'firewall',
        'obstacles',
        'operator',
        ...apiPaths(context.inventory),
      ],
      check: (now) => stagesFit(context, now),
    }),

  'stage-portmap-back': withOptions({ stage }, (given) =>
    rollbackOnly({
      title: 'let portmap serve host ports again',
      why: 'Beside kube-proxy, Cilium serves none.',
      operation: portmapWayBack(given.stage.before),
      targets: all,
      order: 'parallel',
      timeoutMs: minutes(3),
      when: () => dropsPortmap(given.stage),
    }),
  ),

  'stage-sysctls-back': withOptions({ stage }, ({ stage }) => sysctlsWayBack(stage.before, stage.values)),

  'stage-agents-back': withOptions({ stage }, (given) =>
    rollbackOnly({
      title: "restart Cilium's operator and agents with their former values",
      why: 'They read their values only when they start, so the former values must be back first.',
      operation: stageWayBack(
        releaseOf(given),
        wavesOf(given, given.stage).map(({ nodes }) => nodes),
      ),
      targets: () => [CLUSTER],
      order: 'serial',
      timeoutMs: minutes(10) + given.inventory.nodes.length * 30_000,
    }),
  ),

  'stage-values': withOptions({ stage }, (given) => ({
    ...onCluster,
    title: "Change the release's values without restarting its agents",
    why: given.stage.isProved
      ? 'The agents restart in the next steps, under guards.'
      : 'This stage is not proved on a real cluster. The agents restart in the next steps, under guards.',
    operation: bind(ciliumValuesSet, ({ kube }: Facts) => ({
      ...releaseOf(given),
      values: heldBack(valuesText(given.stage.values), given.stage.id),
      back: heldBack(kube.cilium.chart?.values ?? '', `before-${given.stage.id}`),
    })),
    risk: given.stage.isAtOnce
      ? 'an agent that restarts by itself before the others, after a crash or a boot, reaches no pod of another node'
      : 'none: an agent that restarts by itself works beside the others',
    timeoutMs: minutes(5),
    takesMs: 10_000,
  })),

  'stage-operator': withOptions({ stage }, () => ({
    ...onCluster,
    title: "Restart Cilium's operator",
    why: 'It creates the CustomResourceDefinitions that agents with the new values wait for.',
    operation: bind(operatorRestarted, () => undefined),
    risk: 'none: no packet depends on it',
    timeoutMs: minutes(5),
    takesMs: 10_000,
  })),

  'stage-agents': withOptions({ stage, wave }, (given) =>
    guardedAgents(
      {
        kind: 'change',
        title: given.stage.isAtOnce
          ? 'Restart all agents at once'
          : `Restart Cilium's agent on ${given.wave.nodes.join(', ')}`,
        why: given.stage.isAtOnce
          ? 'Nodes with the old and the new values exchange no pod packets, so all change together.'
          : 'It reads the new values. Its pods stay connected, and policies stay enforced.',
        operation: bind(agentRestarted, () => undefined),
        targets: nodesFor(given),
        order: 'parallel',
        risk: 'an agent that crashes could cut its node off',
        timeoutMs: minutes(10),
        takesMs: 20_000,
        ...(given.stage.outage && given.wave.number === 1 && { outage: given.stage.outage }),
      },
      // With these values it could cut its node off again. The stage's way back lets it start.
      () => 'left',
    ),
  ),

  'stage-served': withOptions({ stage, wave }, () => servedAsBefore),

  'stage-rule-added': withOptions({ stage }, (given) => ({
    ...masqueradeRule(given, true),
    title: "Add a rule that masquerades the pods' packets meanwhile",
    why: 'An agent removes its own rule seconds before its programs masquerade.',
  })),

  'stage-rule-gone': withOptions({ stage }, (given) => ({
    ...masqueradeRule(given, false),
    title: 'Delete the rule that masqueraded meanwhile',
    why: "Cilium's programs masquerade on every node now.",
  })),

  'stage-routes-copied': withOptions({ stage }, (given) =>
    rollbackOnly({
      ...routesCopy(given, 'add'),
      title: "keep the routes to other nodes' pods while the agents restart",
      why: 'An agent routes into its tunnel seconds before its programs carry such packets.',
    }),
  ),

  'stage-routes-gone': withOptions({ stage }, (given) =>
    rollbackOnly({
      ...routesCopy(given, 'delete'),
      title: 'delete the copy of the routes',
      why: 'Every node uses its tunnel again.',
    }),
  ),

  'stage-devices-freed': withOptions({ stage }, (given) =>
    rollbackOnly({
      title: 'let kube-proxy serve clients outside before the agents restart',
      why: 'An agent that starts stops translating answers seconds before it stops forwarding requests.',
      operation: devicesFreed,
      targets: all,
      order: 'parallel',
      timeoutMs: minutes(1),
      when: () => canFreeDevices(given.stage.before),
    }),
  ),

  'stage-portmap': withOptions({ stage }, (given) =>
    guardedRules({
      kind: 'change',
      title: "Remove portmap's rules",
      why: 'Cilium serves host ports now. Nothing would remove the rules of a pod that ends.',
      operation: bind(
        { ...netfilterPurged, undo: { notNeeded: 'the rollback writes them later, when portmap is back' } },
        () => ({
          owner: 'portmap' as const,
        }),
      ),
      targets: all,
      order: 'parallel',
      risk: 'a host port on 127.0.0.1 stops answering: Cilium serves none there',
      timeoutMs: minutes(2),
      when: () => dropsPortmap(given.stage),
    }),
  ),

  'stage-strategy': withOptions({ stage }, (given) => {
    const values = valuesText(given.stage.values)
    const isLast = stagesOf(given).at(-1)?.id === given.stage.id
    return {
      ...onCluster,
      title: "Restore the update strategy of the agents' DaemonSet",
      why: 'The run can stop here for as long as you like. No agent restarts now, because all are up to date.',
      operation: bind(
        { ...ciliumValuesSet, undo: { notNeeded: "the undo of the stage's values replaces these" } },
        () => ({
          ...releaseOf(given),
          values,
          back: values,
        }),
      ),
      ...(isLast && { afterwards: () => addedValues(given) }),
      risk: 'none',
      timeoutMs: minutes(5),
      takesMs: 10_000,
    }
  }),
} satisfies StepTable
