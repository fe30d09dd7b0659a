/** A node restarts K3s only while no Job runs on it: cluster/pods/running-jobs.ts says why. A rollback waits for no Job. */

import { duration } from '../../base/duration.ts'
import { jobPatienceMs, jobPods, jobsEnded, jobsRepeated } from '../../cluster/pods/running-jobs.ts'
import { isBlocking, type TaskContext, type Waves } from '../../engine/model.ts'
import { awaiting } from '../../engine/patience.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew, withAccepted } from '../../model/steps/finding.ts'
import { together } from '../../model/steps/shared-reads.ts'
import type { World } from '../../model/steps/world.ts'
import { untilNothingBlocks } from '../../traffic/waiting.ts'
import { withoutHeldPods } from '../gentle-restart/new-pods.ts'

/**
 * @param needsApi an API that does not answer is waited for too
 * @throws FindingsError
 */
export async function untilJobsEnd(
  world: World,
  nodes: readonly string[],
  task: TaskContext,
  needsApi: boolean,
): Promise<void> {
  if (task.isRollback) return
  const where = firstFew(nodes)
  const how = {
    what: `the Jobs on ${where}`,
    patienceMs: jobPatienceMs,
    failed: `the run has waited ${duration(jobPatienceMs)} for the Jobs on ${where}, and has not restarted K3s there`,
  }
  await untilNothingBlocks(world, task, how, async () => {
    const now = await together(world, task).look(['kube'], [])
    const found =
      needsApi && !now.kube.reachable
        ? [jobsEnded.unknown(`the API does not answer: ${now.kube.error}`, 'bring the API back')]
        : jobsRepeated(jobPods(withoutHeldPods(world, now.kube), nodes))
    const blockers = found.map((one) => withAccepted(one, world.inventory.accept)).filter(isBlocking)
    return { now, blockers: awaiting(now.kube.reachable ? 'a Job is running' : 'the API is coming back', blockers) }
  })
}

/**
 * The long wait comes before a wave, where no rollout is paused and Ctrl-C ends it at once. Each restart looks once more. An
 * interrupted wave is left to that look, which knows whether K3s still runs.
 */
export const betweenJobs = (waves: Waves<Facts, World>): Waves<Facts, World> => ({
  ...waves,
  async next(world, progress, task) {
    const wave = await waves.next(world, progress, task)
    if (!progress.isRollback && progress.begun.length === 0) await untilJobsEnd(world, wave, task, false)
    return wave
  },
})
