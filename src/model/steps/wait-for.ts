import { duration } from '../../base/duration.ts'
import { BlockedError, FailedError, MigrateError } from '../../base/errors.ts'
import { visible } from '../../base/visible.ts'
import type { TaskContext } from '../../engine/model.ts'
import { untilStopped } from '../../engine/operator.ts'
import { limitAfterProgress, newFindings } from '../../engine/patience.ts'
import { pauses } from '../../engine/pause.ts'
import type { World } from './world.ts'

/** Ends a wait at once: more time would not help. */
export class HopelessError extends FailedError {}

/**
 * Waits until `problem` returns null. Until then its answer is shown to the operator, and it is the error when the
 * task's time or its patience is up. A new answer is progress. A MigrateError that it throws means "not yet": the API and the nodes come and go while K3s
 * restarts. Only a HopelessError and a BlockedError end the wait.
 * @param what what is waited for, as in "waiting for WHAT"
 * @param between a fixed pause in ms. Or a cheaper wait for the next look, which gives false if it had nothing to wait for.
 *   Without it, the pause grows to a second
 */
export async function waitFor(
  world: Pick<World, 'clock'>,
  task: TaskContext,
  what: string,
  problem: () => Promise<string | null>,
  between?: number | (() => Promise<boolean>),
): Promise<void> {
  let pauseMs = pauses(world.clock)
  const isNew = newFindings()
  let last = 'not checked yet'
  const beganMs = world.clock.nowMs()
  const { patienceMs = Number.POSITIVE_INFINITY } = task
  let limitMs = patienceMs
  while (!task.signal.aborted) {
    try {
      const found = await problem()
      if (found === null) return
      // It may quote what the owner of a pod wrote, which can't begin a line of its own.
      last = visible(found)
    } catch (error) {
      // A BlockedError is a host key that is not the known one.
      if (!(error instanceof MigrateError) || error instanceof HopelessError || error instanceof BlockedError)
        throw error
      last = error.message
    }
    const [isProgress, waitedMs] = [isNew(last), world.clock.nowMs() - beganMs]
    if (isProgress) limitMs = Math.max(limitMs, limitAfterProgress(patienceMs, waitedMs))
    if (waitedMs >= limitMs) throw new HopelessError(`waited ${duration(waitedMs)} for ${what}: ${last}`)
    task.say(`waiting for ${what}: ${last}`, isProgress)
    if (typeof between === 'function' && (await between())) pauseMs = pauses(world.clock)
    else await world.clock.sleep(typeof between === 'number' ? between : pauseMs(), task.signal)
  }
  throw new FailedError(`gave up waiting for ${what}: ${last}`)
}

/** For a wait that changes nothing, and after which no change is due. The first Ctrl-C ends it at once. */
export function watchFor(...[world, task, ...rest]: Parameters<typeof waitFor>): Promise<void> {
  const signal = task.stop ? AbortSignal.any([task.signal, task.stop]) : task.signal
  return untilStopped(task.stop, () => waitFor(world, { ...task, signal }, ...rest))
}
