/** Cilium's agents, restarted in waves within one task. */

import { underGuard, underGuardsLeft, undoUnderGuard } from '../../changes/guard/under-guard.ts'
import { guardedAgents } from '../../changes/release/guarded-steps.ts'
import type { CiliumChange } from '../../changes/release/installed.ts'
import { installerOf } from '../../changes/release/installers.ts'
import { valuesInForce } from '../../changes/release/values-set.ts'
import { heldForWaves, isHeldForWaves } from '../../cluster/values/routing-values.ts'
import type { BoundOperation, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { PlanningContext } from '../../model/steps/declare.ts'
import { type ChangeBody, minutes } from '../../model/steps/step.ts'
import type { World } from '../../model/steps/world.ts'
import { inWaves, wavesTakeMs } from './in-waves.ts'
import { agentScope, rollOut } from './roll-out.ts'

/** How long a wave of Cilium's agents usually takes, for the plan. */
export const agentRestartMs = 20_000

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
    agentScope,
    task,
    async (own) => {
      await installerOf(world, release.install).apply({ ...release, values }, own)
      await valuesInForce(world, values, own)
    },
    under,
  )

async function giveValues(world: World, { after }: CiliumChange, task: TaskContext): Promise<void> {
  await holdWith(world, after, heldForWaves(after.values), task)
  // Only the DaemonSet's strategy changes. That restarts nothing once no old agent is left, so helm works while the last ones start.
  const release = () => installerOf(world, after.install).apply(after, task)
  let releasing: Promise<void> | undefined
  function whenLastDeleted(): void {
    releasing ??= release()
    // Its failure is thrown below, when the wave's guards are disarmed.
    releasing.catch(() => undefined)
  }
  const waves = inWaves(world.inventory, { isChecked: true })
  try {
    await rollOut(world, task, { waves, under: underGuard, whenLastDeleted })
  } finally {
    await Promise.allSettled([releasing])
  }
  await (releasing ?? release())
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
    apply: (world, _target, change, task) => giveValues(world, change as CiliumChange, task),
    // Up to 0.20.10, all nodes were under guards here.
    verify: (world, target, change, task) =>
      underGuardsLeft(world, world.nodes.names, agentScope, task, (own) =>
        installed.verify(world, target, change, own),
      ),
    undo: {
      how: 'restore the old values, and restart the agents a few nodes at a time',
      async run(world, target, change, task) {
        const { before, after, back } = change as HeldChange
        if (before !== null) {
          const release = { ...after, version: before.version ?? after.version }
          // A resume has made this change. The undo of the first one follows.
          if (back === undefined) return await holdWith(world, release, before.values, task, undoUnderGuard)
          await holdWith(world, release, back, task, undoUnderGuard)
          await rollOut(world, task, { waves: inWaves(world.inventory, { isChecked: false }), under: undoUnderGuard })
        }
        await undo.run(world, target, change, task)
        if (before !== null) await valuesInForce(world, before.values, task)
      },
    },
  }
}

/** A step of `ciliumInstalled` whose agents restart in waves, and not as their DaemonSet chooses. */
export function installedInWaves(
  { inventory, facts }: PlanningContext,
  step: Omit<ChangeBody, 'timeoutMs' | 'takesMs'>,
): ChangeBody {
  const takesMs = 20_000 + wavesTakeMs(inWaves(inventory, { isChecked: true }), facts, agentRestartMs)
  const timeoutMs = minutes(15) + 3 * takesMs
  // The plan names the guards. The operation arms them itself, wave by wave.
  return { ...guardedAgents({ ...step, takesMs, timeoutMs }), operation: heldBack(step.operation) }
}
