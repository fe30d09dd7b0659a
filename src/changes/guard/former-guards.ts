import { FailedError } from '../../base/errors.ts'
import type { Operation } from '../../engine/model.ts'
import { type Facts, withNode } from '../../model/facts/facts.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import type { GuardsFacts } from './facts.ts'
import { firedText } from './under-guard.ts'

/**
 * Removes guards that other runs left on a node, and notes what each did. Waits for a guard that is still armed. Use it when
 * Cilium is gone: after a reboot, these guards would keep the agents of a later run from starting.
 */
export const formerGuardsEnded: Operation<Facts, World, undefined, GuardsFacts> = {
  name: 'guards.former-ended',
  reads: ['guards'],
  diff(facts, target) {
    const guards = facts.nodes[target]?.guards
    return guards && (guards.runs.length > 0 || guards.holdsAgent) ? guards : null
  },
  predict: (facts, target) => withNode(facts, target, () => ({ guards: { runs: [], holdsAgent: false } })),
  // Another run that left a guard there changes nothing.
  fingerprint: () => 'guards of other runs',
  render: ({ runs, holdsAgent }) => ({
    summary: [
      ...(runs.length > 0
        ? [`remove the guard timers (which restore a cut-off node's network) of the runs ${runs.join(', ')}`]
        : []),
      ...(holdsAgent ? ["let Cilium's agent start again"] : []),
    ].join(', and '),
    notes: ["wait until no timer that restores a cut-off node's network is armed, and record what each one did"],
  }),
  async apply({ guards, clock }, target, { runs }, task) {
    for (const run of runs) {
      await waitFor({ clock }, task, `the guard of run ${run}`, async () => {
        const state = await guards.look(target, run)
        if (state.kind === 'armed' || state.kind === 'restoring') return `it is still ${state.kind}`
        if (state.kind === 'spared') await guards.disarm(target, run)
        if (state.kind === 'fired') await task.note(`guard ${target} ${state.atMs}`, firedText(state, target))
        return null
      })
      await guards.forget(target, run)
    }
    await guards.release(target)
  },
  async verify(world, target) {
    const left = formerGuardsEnded.diff(await world.look(['guards'], [target]), target, undefined)
    if (left) throw new FailedError(`still to do: ${formerGuardsEnded.render(left).summary}`, { host: target })
  },
  undo: { notNeeded: "the timers that would restore a cut-off node's network are no longer needed" },
}
