/** The steps of one stage: new values while the agents are held back, a restart wave by wave, and the former strategy. */

import { sameValues } from '../../base/yaml-text.ts'
import { guardedRules } from '../../changes/cleanup/guarded-steps.ts'
import { purgedForGood } from '../../changes/cleanup/purge.ts'
import { sysctlsRollback } from '../../changes/cleanup/sysctls.ts'
import { guardedAgents } from '../../changes/release/guarded-steps.ts'
import { jobImagesOn } from '../../changes/release/job-image.ts'
import { releaseOf } from '../../changes/release/release-change.ts'
import { changesValues, ciliumValuesSet } from '../../changes/release/values-set.ts'
import { flannelRuns } from '../../cluster/flannel/flags.ts'
import { imagesPresent } from '../../cluster/pods/images-present.ts'
import { isNative, k3sValues, valuesAtEnd, valuesAtStart } from '../../cluster/values/ends.ts'
import { valuesSetBy } from '../../cluster/values/ordinary.ts'
import { differences } from '../../cluster/values/paths.ts'
import { heldBack, markOf } from '../../cluster/values/routing-values.ts'
import { valuesText } from '../../cluster/values/values.ts'
import { bind, type Effect } from '../../engine/model.ts'
import { inYaml } from '../../inventory/problems.ts'
import type { Facts } from '../../model/facts/facts.ts'
import {
  nodesFor,
  type PlanningContext,
  rollbackOnly,
  type StepTable,
  wave,
  withOptions,
  withTraits,
} from '../../model/steps/declare.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { type ChangeBody, minutes, onCluster, onEveryNode, onNodes } from '../../model/steps/step.ts'
import { agentRestartMs } from '../waves/agents.ts'
import { inWaves, oneThenAll } from '../waves/in-waves.ts'
import { agentRestarted, agentsRollback, operatorRestarted } from './agents.ts'
import { bandwidthSteps } from './bandwidth.ts'
import { envoySteps } from './envoy.ts'
import { heldValues } from './held.ts'
import { hasPortmap, portmapRollback } from './host-ports.ts'
import { servedAsBefore } from './kube-proxy-steps.ts'
import { masqueradingSteps } from './masquerading.ts'
import { nativeRoutingSteps } from './native-routing.ts'
import { servicesSteps } from './services.ts'
import { type Stage, stage, withOwnRestart } from './stage.ts'
import { stageOrder, stagesOf } from './stages.ts'
import { imagesToPull } from './value-sets.ts'

const dropsPortmap = ({ before, values }: Stage) => hasPortmap(before) && !hasPortmap(values)

/** What the plan says first of the last stage. */
function addedValues(context: PlanningContext): string {
  if (context.inventory.cilium.wanted === undefined)
    return `Cilium keeps its version and its values, except ${firstFew(differences(valuesAtStart(context), valuesAtEnd(context)))}`
  const added = k3sValues(context).map(({ path, value, why }) => {
    const text = inYaml(value)
    return `${path}${text.length > 30 ? '' : `: ${text}`} (${why})`
  })
  return added.length === 0
    ? 'Cilium has exactly your values'
    : `Cilium has your values and ${added.length} more, which migrate export adds to a copy of your file. They are ${added.join('; ')}`
}

const textOf = ({ presetText, values }: Stage): string => presetText ?? valuesText(values)

/** Also those of the stages that share its restart. */
function effectsOf({ stage, ...context }: PlanningContext & { stage: Stage }): Effect[] {
  const { id, before, values, presetText } = stage
  const guests = presetText ? [] : stagesOf(context).filter(({ sharesWith }) => sharesWith === id)
  const own = stageOrder.filter((one) => one.id === id || guests.some((guest) => guest.id === one.id))
  const ofRouting = isNative(values) ? 'ends-tunnel' : 'starts-tunnel'
  return [
    ...own.flatMap(({ effects = [] }) => effects),
    ...(isNative(before) === isNative(values) ? [] : ([ofRouting] as const)),
  ]
}

/** Up to 0.28.0, a stage held only the agents back. A run sets the values that its plan has shown. */
function valuesMeanwhile({ begun, stage }: PlanningContext & { stage: Stage }): string {
  const planned = begun && valuesSetBy(begun.steps, `${stage.id}-values`)
  const agentsOnly = heldBack(textOf(stage), stage.id)
  if (planned && sameValues(planned, agentsOnly)) return agentsOnly
  // Only a new mark shows when helm has applied the values. A run that died in this stage has left its own.
  const mark = markOf(valuesText(stage.before)) === stage.id ? `${stage.id}-again` : stage.id
  return heldValues(stage.before, textOf(stage), planned && markOf(planned) === stage.id ? stage.id : mark)
}

export function strategyRestored(given: PlanningContext & { stage: Stage }): ChangeBody {
  const values = textOf(given.stage)
  return {
    ...onCluster,
    title: "Restore the update strategy of the agents' DaemonSet",
    why: 'The run can stop here for as long as you like. No Cilium agent restarts now, because all agents are up to date.',
    operation: bind(
      {
        ...ciliumValuesSet,
        undo: { notNeeded: 'the rollback restores all former values of this change in another step' },
      },
      () => ({ ...releaseOf(given), values, back: values }),
    ),
    effects: ['writes-values'],
    risk: 'none',
    timeoutMs: minutes(5),
    takesMs: 10_000,
  }
}

export const stageSteps = {
  ...servicesSteps,
  ...masqueradingSteps,
  ...nativeRoutingSteps,
  ...bandwidthSteps,
  ...envoySteps,

  'stage-images': withTraits({ undoneIn: 'rest', inLaterRun: 'images' }, (context) => ({
    ...onEveryNode,
    title: 'Pull the images that your values add, on every node',
    why: 'A registry that is down must not stop the run half-way.',
    operation: bind(imagesPresent, (_facts, node) => [
      ...imagesToPull(context, 'stages'),
      // Where the plan has a move, the step images pulls it.
      ...(flannelRuns(context.facts) ? [] : jobImagesOn(context.facts, context.inventory.cilium, node)),
    ]),
    effects: ['prepares-stages'],
    risk: 'the images use disk space and bandwidth',
    timeoutMs: minutes(15),
    takesMs: 60_000,
    skippable: 'the images are then pulled when their pods start',
  })),

  'stage-portmap-back': withOptions({ stage }, { undoneIn: 'host-ports' }, (given) =>
    rollbackOnly({
      title: 'let portmap serve host ports again',
      why: 'While kube-proxy runs, Cilium serves no host ports.',
      operation: portmapRollback(given.stage.before),
      ...onEveryNode,
      timeoutMs: minutes(3),
      when: () => dropsPortmap(given.stage),
    }),
  ),

  'stage-sysctls-back': withOptions({ stage }, { undoneIn: 'leftovers' }, ({ stage }) =>
    sysctlsRollback(stage.before, stage.values),
  ),

  'stage-agents-back': withOptions({ stage }, { undoneIn: 'stages' }, (given) =>
    rollbackOnly({
      title: "restart Cilium's operator and agents with their former values",
      why: 'The operator and the agents read their values only when they start, so the former values must be back first.',
      operation: agentsRollback(given),
      undoEffects: () => ['restores-values'],
      ...onCluster,
      timeoutMs: minutes(10) + given.inventory.nodes.length * 30_000,
    }),
  ),

  'stage-values': withOptions({ stage }, { undoneIn: 'stages' }, (given) => ({
    ...onCluster,
    title: "Change the release's values without restarting its agents",
    why: "Cilium's agents restart in the next steps, and a timer on each node restores its network if the restart cuts the node off.",
    operation: bind(ciliumValuesSet, ({ kube }: Facts) => ({
      ...releaseOf(given),
      values: valuesMeanwhile(given),
      back: heldValues(given.stage.values, kube.cilium.chart?.values ?? '', `before-${given.stage.id}`),
    })),
    ...changesValues('applies-your-values', ...effectsOf(given)),
    ...(given.stage.presetText && { preset: given.stage }),
    risk: given.stage.isAtOnce
      ? 'if a Cilium agent restarts before the others, after a crash or a reboot, the pods on its node reach no pod of another node'
      : 'none: if a Cilium agent restarts early with the new values, it still works with the others',
    timeoutMs: minutes(5),
    takesMs: 10_000,
  })),

  'stage-operator': withOptions({ stage }, () => ({
    ...onCluster,
    title: "Restart Cilium's operator",
    why: 'The operator creates the CustomResourceDefinitions that agents with the new values wait for.',
    operation: bind(operatorRestarted, () => undefined),
    risk: 'none: no packet depends on the operator',
    timeoutMs: minutes(5),
    takesMs: 10_000,
  })),

  'stage-agents': withOptions({ stage, wave }, { undoneIn: 'guards' }, (given) =>
    guardedAgents(
      {
        ...onNodes(nodesFor(given)),
        title: given.stage.isAtOnce
          ? `Restart Cilium's agent on ${given.inventory.canary}, and then all other agents at once`
          : `Restart Cilium's agent on ${firstFew(given.wave.nodes)}`,
        why: given.stage.isAtOnce
          ? 'The first agent shows that it can start with the new values. Nodes with the old and the new values exchange no pod packets, so the others change together.'
          : 'The agent reads the new values when it starts, and so does its Envoy. Pods stay connected, and policies stay enforced.',
        operation: bind(agentRestarted(given.stage), () => undefined),
        effects: ['restarts-agents'],
        risk: 'a Cilium agent that crashes could cut its node off the network. While an agent is down, policies on its node refuse pods that start on other nodes',
        timeoutMs: minutes(10),
        takesMs: agentRestartMs,
        waves: given.stage.isAtOnce
          ? oneThenAll(given.inventory.canary)
          : inWaves(given.inventory, { isChecked: true, isNumbered: true }),
        ...(given.stage.outage && given.wave.number === 1 && { outage: given.stage.outage }),
      },
      // With these values it could cut its node off again. The stage's rollback lets it start.
      () => 'left',
    ),
  ),

  'stage-served': withOptions({ stage, wave }, servedAsBefore),

  'stage-portmap': withOptions({ stage }, { undoneIn: 'guards' }, (given) =>
    guardedRules({
      ...onEveryNode,
      title: "Remove portmap's rules",
      why: "Cilium serves host ports now. Nothing would remove portmap's rules of a deleted pod.",
      operation: purgedForGood(
        'portmap',
        "the rollback writes portmap's rules in a later step, once portmap is in use again",
      ),
      risk: 'before Linux 5.14, a host port on 127.0.0.1 stops answering',
      timeoutMs: minutes(2),
      when: () => dropsPortmap(given.stage),
    }),
  ),

  'stage-strategy': withOptions({ stage }, (given) => {
    const restarts = withOwnRestart(given.stage.presetText ? [] : stagesOf(given)).map(({ id }) => id)
    const at = restarts.indexOf(given.stage.id)
    const next = restarts[at + 1]
    if (at === -1) return strategyRestored(given)
    if (next === undefined) return { ...strategyRestored(given), afterwards: () => addedValues(given) }
    return {
      ...strategyRestored(given),
      why: `The run can stop here for as long as you like. No Cilium agent restarts now. With --yes, the run skips this step unless it stops before the stage ${next}.`,
      supersededBy: `${next}-values`,
    }
  }),
} satisfies StepTable
