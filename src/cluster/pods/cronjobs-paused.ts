/**
 * The commit suspends CronJobs, so that a moment comes at which no Job runs on a node. The restarts wait for that moment in any
 * case, so a CronJob that the API does not let migrate suspend stops nothing.
 */
import type { Operation } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { tryToWrite } from '../../model/steps/briefly.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { readKube, type World } from '../../model/steps/world.ts'
import { namespacedName } from './namespaced-name.ts'
import {
  cronJobsAndFluxSuspended,
  itemsLeft,
  type SuspendChange,
  setAllSuspended,
  suspendingOperations,
  withoutDeadlines,
} from './suspended.ts'

/** null: a run has suspended none. */
export function resumingCronJobs({ kube }: Pick<Facts, 'kube'>): SuspendChange | null {
  const items = itemsLeft({ ...kube, flux: [] }, false)
  return items.length === 0 ? null : { suspend: false, items }
}

export const cronJobsPaused: Operation<Facts, World, undefined, SuspendChange> = {
  ...cronJobsAndFluxSuspended,
  name: suspendingOperations.pause,
  diff({ kube }) {
    // Those that have our mark count, so that a machine that takes over resumes them.
    const items = [true, false].flatMap((suspend) => itemsLeft({ ...withoutDeadlines(kube), flux: [] }, suspend))
    return items.length === 0 ? null : { suspend: true, items }
  },
  async apply(world, _target, { suspend, items }, task) {
    if (!suspend) return await setAllSuspended(world.kube, items, false)
    const missed = await tryToWrite(world, items, (item) => setAllSuspended(world.kube, [item], true))
    if (missed[0] === undefined) return
    const names = firstFew(missed.map(({ item }) => namespacedName(item)))
    await task.note('CronJobs not suspended', `these CronJobs go on starting Jobs: ${names} (${missed[0].why})`)
  },
  verify: async () => {},
  undo: {
    how: 'resume the CronJobs that this step has suspended',
    async run(world) {
      const { items = [] } = resumingCronJobs({ kube: await readKube(world) }) ?? {}
      await setAllSuspended(world.kube, items, false)
    },
  },
}

export const cronJobsResumed: Operation<Facts, World, undefined, SuspendChange> = {
  ...cronJobsAndFluxSuspended,
  name: suspendingOperations.resume,
  diff: resumingCronJobs,
  undo: { notNeeded: 'a rollback waits for no Job' },
}
