/** What starts pods or rewrites objects during a run. Pure. */

import { standingOf } from '../../cluster/cilium/standing.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { workloadForKubectl } from '../../cluster/pods/workload.ts'
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, firstFew, namesOf, orFine } from '../../model/steps/finding.ts'
import { notSaved } from './pod-checks.ts'

const check = about('gitops', 'no GitOps tool undoes changes during the run')

/** A run resumes only what it has suspended itself, so one that the owner has suspended stays so. */
function ciliumReleasesSuspended(facts: Facts): Finding[] {
  // Of the one that manages the installed Cilium, `managerPaused` says it.
  const isManager = (one: { namespace: string; name: string }) => {
    const manager = standingOf(facts).cilium?.manager
    return manager?.kind === 'HelmRelease' && namespacedName(manager) === namespacedName(one)
  }
  return facts.kube.flux
    .filter((one) => one.kind === 'HelmRelease' && one.name === 'cilium' && !isManager(one))
    .map(({ namespace, name, suspended, ours }) => {
      return suspended && !ours
        ? check.warns(
            `Flux's HelmRelease ${namespace}/${name} stays suspended. Once you resume it, it replaces Cilium's values by its own`,
            'before you resume it, give it the values that migrate export writes',
          )
        : check.blocks(
            `Flux has a HelmRelease ${namespace}/${name}, which would replace Cilium's values by its own`,
            `suspend it: flux suspend helmrelease ${name} -n ${namespace}. Before you resume it, give it the values that migrate export writes`,
          )
    })
}

function syncs(tool: string, which: string, scale: string): Finding {
  return check.warns(
    `${tool} syncs by itself, and it is not known whether a sync undoes a change of the run, such as a suspended CronJob: ${which}`,
    `stop ${tool} until the move is done: kubectl -n ${scale} --replicas 0`,
  )
}

function argoSyncs({ kube, obstacles }: Facts): Finding[] {
  if (obstacles === undefined) return [notSaved(check, 'Applications of Argo CD')]
  const unread = obstacles.unread.Application
  if (unread !== undefined)
    return [
      check.unsure(
        `Applications of Argo CD could not be read: ${unread}`,
        'look at them yourself: kubectl get applications -A',
      ),
    ]
  const argo = kube.pods.find(({ name }) => /argo-?cd-application-controller-/.test(name))
  const isStopped = argo === undefined && kube.pods.some(({ name }) => /argo-?cd-repo-server-/.test(name))
  if (obstacles.argo.length === 0 || isStopped) return []
  const scale = argo
    ? `${argo.namespace} scale ${workloadForKubectl(argo)}`
    : 'argocd scale statefulset argocd-application-controller'
  return [syncs('Argo CD', firstFew(obstacles.argo.map(namespacedName)), scale)]
}

function fleetSyncs({ kube }: Facts): Finding[] {
  const fleet = kube.pods.find(({ name, phase }) => /^fleet-agent(-|$)/.test(name) && phase === 'Running')
  return fleet ? [syncs('Fleet', namespacedName(fleet), `${fleet.namespace} scale ${workloadForKubectl(fleet)}`)] : []
}

const jobsPaused = about('jobs-paused', 'CronJobs and Flux do not disturb the run')

export function jobsSkipped({ kube }: Facts): Finding[] {
  const names = kube.cronJobs.filter(({ hasDeadline, suspended }) => hasDeadline && !suspended).map(namespacedName)
  if (names.length === 0) return []
  return [
    jobsPaused.harms(
      namesOf('job-skipped', names),
      `the run suspends these CronJobs, which have startingDeadlineSeconds: ${firstFew(names)}. If a Job is due meanwhile and its deadline passes, Kubernetes never starts it`,
      'if these Jobs may start late, remove startingDeadlineSeconds from their CronJobs until the run is done',
    ),
  ]
}

export const gitopsUndoesNothing: Rule = {
  checks: [check],
  about: ['suspends-cronjobs', 'installs-cilium'],
  step: 'nobody-interferes',
  reads: ['kube', 'obstacles', 'installation', 'unit', 'k3s', 'handover'],
  onlyAtStart: true,
  find: (now, { effects }) =>
    effects.has('adopts-pods')
      ? orFine(ciliumReleasesSuspended(now), check, 'the move needs no GitOps tool to be stopped')
      : orFine(
          [...argoSyncs(now), ...fleetSyncs(now), ...ciliumReleasesSuspended(now)],
          check,
          'no Argo CD or Fleet that syncs by itself',
        ),
  reason:
    "A run suspends Flux itself, but it can't suspend Argo CD or Fleet. The move in place changes only fields that your manifests leave out, so they may go on syncing. A HelmRelease for Cilium would replace the run's values.",
  remedy: 'Stop the tool, or suspend the HelmRelease, until the run is done.',
  restsOn: { own: 'the steps quiet and cilium-beside' },
  examples: [{ in: 'restarts', fires: { 'kube.pods+': { name: 'fleet-agent-0' } }, remedy: 'undo' }],
}

export const noJobSkipped: Rule = {
  checks: [jobsPaused],
  accepts: { 'job-skipped:NAMESPACE/NAME': 'this CronJob loses the Jobs whose deadline passes while it is suspended' },
  about: ['skips-jobs'],
  step: 'nobody-interferes',
  reads: ['kube'],
  find: (now) => orFine(jobsSkipped(now), jobsPaused, 'no CronJob that the run suspends has a deadline'),
  reason:
    'A resumed CronJob starts the last Job that it has missed, unless its `startingDeadlineSeconds` have passed. A run that restarts pods suspends all CronJobs, and may stop for days. Other runs leave such a CronJob running.',
  remedy: 'Remove `startingDeadlineSeconds` until the run is done.',
  restsOn: { own: 'the step quiet' },
  examples: [
    {
      in: 'restarts',
      fires: {
        'kube.cronJobs+': {
          namespace: 'web',
          name: 'dump',
          schedule: '@daily',
          suspended: false,
          ours: false,
          hasDeadline: true,
        },
      },
      remedy: { 'kube.cronJobs.0.hasDeadline': undefined },
    },
  ],
}
