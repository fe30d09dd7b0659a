/**
 * containerd ends with K3s. At its next start, it takes the shim of a container that has ended meanwhile for a leaked one, and
 * deletes it with the exit code (core/runtime/v2/shim_load.go). It then reports 255, so a Job that has done its work runs again. Pure.
 */

import type { KubeFacts, KubePod } from '../../access/kube/facts.ts'
import type { Finding } from '../../engine/model.ts'
import { trialRuns } from '../../model/rules/effects.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, namesOf } from '../../model/steps/finding.ts'
import { minutes } from '../../model/steps/step.ts'
import { namespacedName } from './namespaced-name.ts'
import { hasEnded } from './readiness.ts'
import { flowNameOf } from './workload.ts'

/** How long a restart of K3s waits for the Jobs on its node. */
export const jobPatienceMs = minutes(5)

/** A container that has not started in this time lacks something, such as its image or a volume. */
const startMs = minutes(1)

const ageMs = ({ askedMs }: KubeFacts, { startedMs }: KubePod): number =>
  askedMs === undefined || startedMs === null ? 0 : askedMs - startedMs

/** K3s itself repeats these at will. */
const installsChart = ({ namespace, owner }: KubePod): boolean =>
  namespace === 'kube-system' && /^Job\/helm-(install|delete)-/.test(owner ?? '')

/** The pods of Jobs that may end at any moment. Of a node that is not ready, the API only has old news. */
export function jobPods(kube: KubeFacts, nodes: readonly string[] = kube.nodes.map(({ name }) => name)): KubePod[] {
  const ready = new Set(kube.nodes.flatMap(({ name, ready }) => (ready && nodes.includes(name) ? name : [])))
  const isStuck = (pod: KubePod) =>
    pod.waiting !== null && !pod.waiting.startsWith('PodInitializing') && ageMs(kube, pod) > startMs
  return kube.pods
    .filter((pod) => pod.owner?.startsWith('Job/') && ready.has(pod.node ?? ''))
    .filter((pod) => !hasEnded(pod) && !pod.terminating && !isStuck(pod) && !installsChart(pod))
}

/** A pod that ends with its sandbox has the finding `pods-restart`. */
export const outlivesSandbox = (pod: KubePod): boolean => pod.hostNetwork || pod.restartPolicy !== 'Never'

export const jobsEnded = about('jobs-ended', 'no Job runs on a node while its K3s restarts')

/** One for each Job or CronJob, so that none is named after it was accepted. */
export const jobsRepeated = (pods: readonly KubePod[]): Finding[] =>
  [...Map.groupBy(pods, flowNameOf)].map(([name, own]) =>
    jobsEnded.harms(
      namesOf('job-repeated', [name]),
      `the Job of ${firstFew(own.map((pod) => `${namespacedName(pod)} on ${pod.node}`))} still runs. If it ends while K3s restarts there, it counts as failed, and may run again`,
      'wait until it is done. If new ones keep starting, pause what starts them',
    ),
  )

export const noLongJob: Rule = {
  checks: [jobsEnded],
  accepts: {
    'job-repeated:NAMESPACE/NAME': 'this Job, or one of this CronJob, still runs when K3s restarts on its node',
  },
  about: ['ends-trial', 'stops-k3s'],
  reads: ['kube'],
  when: (run) => run.made.length > 0 && (trialRuns(run) || run.effects.has('stops-k3s')),
  find: ({ kube }, { effects }) =>
    jobsRepeated(
      jobPods(kube).filter(
        (pod) => ageMs(kube, pod) > jobPatienceMs && (effects.has('ends-trial') || outlivesSandbox(pod)),
      ),
    ),
  reason:
    'If a container ends while K3s is down on its node, containerd loses its exit code, so its Job counts as failed and may work twice. Each restart waits up to 5 min for Jobs. For one that is older already, it would probably wait in vain. A rollback waits for no Job. Nor does a run wait for a Job that starts in the last second, or for a pod without a Job, such as one of Argo Workflows.',
  remedy: 'Wait until the Job is done.',
  restsOn: { own: 'the restarts of K3s, which end containerd too' },
  examples: [
    { in: 'trial', fires: { 'kube.pods+': { name: 'import-1', owner: 'Job/import', startedMs: 0 } }, remedy: 'undo' },
  ],
}
