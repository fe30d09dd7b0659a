/** Cilium's agents, restarted in waves within one task. */

import { underGuard, underGuardsLeft, undoUnderGuard } from '../../changes/guard/under-guard.ts'
import { recreateAgents } from '../../changes/release/agents-restarted.ts'
import { guardedAgents } from '../../changes/release/guarded-steps.ts'
import type { CiliumChange } from '../../changes/release/installed.ts'
import { installerOf } from '../../changes/release/installers.ts'
import { valuesInForce } from '../../changes/release/values-set.ts'
import { stageOf } from '../../cluster/cilium/health.ts'
import { stageAnnotation } from '../../cluster/cilium/labels.ts'
import { heldForWaves, isHeldForWaves } from '../../cluster/values/routing-values.ts'
import type { BoundOperation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { type ChangeBody, minutes } from '../../model/steps/step.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import { readKube, type World } from '../../model/steps/world.ts'
import { eachWave, inWaves, wavesTakeMs } from './in-waves.ts'

/** How long a wave of Cilium's agents usually takes, for the plan. */
export const agentRestartMs = 20_000

const scope = { agent: true, tables: [] }

/** Each wave has guards of its own. So a failure concerns the agents of that wave, and no others. */
export const recreateUnder =
  (under: typeof underGuard): typeof recreateAgents =>
  (world, wave, task) =>
    under(world, wave, scope, task, (own) => recreateAgents(world, wave, own))

/** For a rollback or a repair: first the nodes that are down, and nothing is probed. By default, the caller has the guards. */
export const restartAgents = (
  world: World,
  nodes: readonly string[],
  task: TaskContext,
  recreate = recreateAgents,
): Promise<void> =>
  eachWave(
    world,
    inWaves(world.inventory, { isChecked: false }),
    { left: nodes, begun: [], doneCount: 0, isRollback: true },
    task,
    (wave) => recreate(world, wave, task),
  )

type Release = CiliumChange['after']

/** Gives the release these values. No agent restarts, and each that is deleted comes back with them. */
const holdWith = (
  world: World,
  release: Release,
  values: string,
  task: TaskContext,
  under = underGuard,
): Promise<void> =>
  underGuardsLeft(
    world,
    world.nodes.names,
    scope,
    task,
    async (own) => {
      await installerOf(world, release.install).apply({ ...release, values }, own)
      await valuesInForce(world, values, own)
      await waitFor(world, own, "Cilium's DaemonSet", async () => {
        const { daemonSet } = (await readKube(world)).cilium
        return daemonSet && daemonSet.observed >= daemonSet.generation
          ? null
          : 'the agent does not run with the new values yet'
      })
    },
    under,
  )

/** The nodes without a ready agent that has these values. An agent's annotation tells, so a resume knows them too. */
async function nodesLeft(world: World, values: string): Promise<{ left: string[]; begun: string[] }> {
  const { agents } = (await readKube(world)).cilium
  const stage = stageOf(values)
  const ready = agents.filter((agent) => agent.ready)
  const done = new Set(
    ready.filter(({ annotations }) => annotations[stageAnnotation] === stage).map(({ node }) => node),
  )
  const left = world.nodes.names.filter((node) => !done.has(node))
  return { left, begun: left.filter((node) => !ready.some((agent) => agent.node === node)) }
}

async function rollOut(world: World, { after }: CiliumChange, task: TaskContext): Promise<void> {
  const { names } = world.nodes
  await holdWith(world, after, heldForWaves(after.values), task)
  const { left, begun } = await nodesLeft(world, after.values)
  const start = { left, begun, doneCount: names.length - left.length, isRollback: false }
  await eachWave(world, inWaves(world.inventory, { isChecked: true }), start, task, (wave) =>
    recreateUnder(underGuard)(world, wave, task),
  )
  // Only the DaemonSet's strategy changes, which restarts nothing.
  await installerOf(world, after.install).apply(after, task)
}

/** `back`: the former values, as a rollback holds them. */
type HeldChange = CiliumChange & { back?: string }

function heldBack(installed: BoundOperation<Facts, World>): BoundOperation<Facts, World> {
  const { undo } = installed
  if (!('run' in undo)) throw new Error(`${installed.name} can't be undone`)
  return {
    ...installed,
    diff(facts, target): HeldChange | null {
      const change = installed.diff(facts, target) as CiliumChange | null
      if (change === null) return null
      const { before, after } = change
      const back = before !== null && !isHeldForWaves(before.values) && { back: heldForWaves(before.values) }
      return { ...change, after: { ...after, meanwhile: { values: heldForWaves(after.values) } }, ...back }
    },
    apply: (world, _target, change, task) => rollOut(world, change as CiliumChange, task),
    // Up to 0.20.10, all nodes were under guards here.
    verify: (world, target, change, task) =>
      underGuardsLeft(world, world.nodes.names, scope, task, (own) => installed.verify(world, target, change, own)),
    undo: {
      how: 'restore the old values, and restart the agents a few nodes at a time',
      async run(world, target, change, task) {
        const { before, after, back } = change as HeldChange
        if (before !== null) {
          const release = { ...after, version: before.version ?? after.version }
          // A resume has made this change. The undo of the first one follows.
          if (back === undefined) return await holdWith(world, release, before.values, task, undoUnderGuard)
          await holdWith(world, release, back, task, undoUnderGuard)
          await restartAgents(world, (await nodesLeft(world, back)).left, task, recreateUnder(undoUnderGuard))
        }
        await undo.run(world, target, change, task)
        if (before !== null) await valuesInForce(world, before.values, task)
      },
    },
  }
}

/**
 * A step of `ciliumInstalled` whose agents restart in waves, and not as their DaemonSet chooses. The new values must name another
 * stage than the old ones.
 */
export function installedInWaves(
  { inventory, facts }: PlanningContext,
  step: Omit<ChangeBody, 'timeoutMs' | 'takesMs'>,
): ChangeBody {
  const takesMs = 20_000 + wavesTakeMs(inWaves(inventory, { isChecked: true }), facts, agentRestartMs)
  const timeoutMs = minutes(15) + 3 * takesMs
  // The plan names the guards. The operation arms them itself, wave by wave.
  return { ...guardedAgents({ ...step, takesMs, timeoutMs }), operation: heldBack(step.operation) }
}
