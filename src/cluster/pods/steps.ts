import { z } from 'zod'
import { bind } from '../../engine/model.ts'
import { type StepTable, withOptions } from '../../model/steps/declare.ts'
import { type ChangeBody, minutes, onCluster } from '../../model/steps/step.ts'
import { cronJobsPaused, cronJobsResumed, resumingCronJobs } from './cronjobs-paused.ts'
import { cronJobsAndFluxSuspended, harmlessToResume } from './suspended.ts'

const quiet: Omit<ChangeBody, 'operation'> = {
  ...onCluster,
  title: 'Suspend CronJobs and Flux',
  why: 'New pods would start on a network that is being removed, and Flux would undo changes.',
  risk: 'jobs that are due during the run do not run',
  timeoutMs: minutes(2),
  skippable: 'the move works without this step, but jobs that start meanwhile may fail',
}

const podsRestart = z
  .boolean()
  .default(true)
  .describe('Set `false` if the runbook restarts no pod. CronJobs with `startingDeadlineSeconds` then keep running.')

export const quietSteps = {
  quiet: withOptions(
    { podsRestart },
    { undoneIn: 'leftovers' },
    ({ podsRestart }): ChangeBody => ({
      ...quiet,
      operation: bind(cronJobsAndFluxSuspended, () => ({ suspend: true, sparesDeadlines: !podsRestart })),
      effects: podsRestart ? ['suspends-cronjobs', 'skips-jobs'] : ['suspends-cronjobs'],
      undoWhileDown: 'goes-on',
      whenStopped: harmlessToResume,
    }),
  ),

  unquiet: {
    ...quiet,
    title: 'Resume the CronJobs and Flux objects that this run suspended',
    why: 'migrate resumes only the objects that have its annotation. Others stay as they are.',
    operation: bind(cronJobsAndFluxSuspended, () => ({ suspend: false })),
    // On the way to flannel, what it has resumed must keep running.
    undoneIn: 'stages',
    risk: 'none',
  },

  'cronjobs-paused': {
    ...onCluster,
    title: 'Suspend CronJobs while K3s restarts',
    why: 'A Job that ends while K3s restarts on its node counts as failed. So each restart waits until no Job runs there.',
    operation: bind(cronJobsPaused, () => undefined),
    undoneIn: 'cronjobs',
    risk: 'of the Jobs that are due meanwhile, each CronJob starts only the last, and late',
    timeoutMs: minutes(2),
    skippable: 'the restarts still wait for Jobs, but a new Job may start before the last one has ended',
    undoWhileDown: 'goes-on',
    whenStopped: resumingCronJobs,
  },

  'cronjobs-resumed': {
    ...onCluster,
    title: 'Resume the CronJobs that this run suspended',
    why: 'migrate resumes only the CronJobs that have its annotation. Others stay as they are.',
    operation: bind(cronJobsResumed, () => undefined),
    risk: 'none',
    timeoutMs: minutes(2),
  },
} satisfies StepTable
