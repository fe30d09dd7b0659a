import { podsBehind } from '../../access/kube/services.ts'
import { standingOf } from '../../cluster/cilium/standing.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { mostAtOnce, type Pod } from '../../cluster/pods/turns.ts'
import { flowNameOf, workloadForKubectl } from '../../cluster/pods/workload.ts'
import { decidersOf } from '../../cluster/policies/compare.ts'
import { afterMove } from '../../cluster/policies/corrections.ts'
import { isAlive } from '../../cluster/policies/ends.ts'
import { ciliumOn } from '../../cluster/policies/enforcers.ts'
import { evaluatorOf, type Flow, matches } from '../../cluster/policies/verdict.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, type Check, firstFew, namesOf, orFine, readAgain } from '../../model/steps/finding.ts'

const notSaved = (check: Check, what: string): Finding => check.unsure(`the saved facts have no ${what}`, readAgain)

/** These objects could show a harm. A name accepts that, because the owner can't mend a format that migrate does not know. */
export const notRead = (check: Check, kinds: readonly string[], why: string, look: string): Finding =>
  check.harms(
    namesOf('not-read', kinds),
    `the objects of the kind ${kinds.join(' and ')} could not be read, so it is not known whether the run does harm here: ${why}`,
    `plan again when the API lists them. If it can't, look at them yourself: kubectl get ${look}`,
  )

/** Longhorn runs these pods for ever, and replaces them itself. `volumesSafe` says what to do about Longhorn. */
const isLonghorns = ({ owner }: Pod): boolean =>
  /^(InstanceManager|ShareManager|BackingImageManager)\//.test(owner ?? '')

const isOneNode = ({ nodes }: Facts): boolean => Object.keys(nodes).length === 1

/**
 * Pods are recreated in place, which PodDisruptionBudgets cannot prevent.
 * @param together the groups of nodes that restart their pods at the same time
 */
export function budgetsAllow(facts: Facts, together: readonly (readonly string[])[] = []): Finding[] {
  const check = about('disruption-budgets', 'PodDisruptionBudgets allow a restart of their pods')
  if (facts.obstacles === undefined) return [notSaved(check, 'PodDisruptionBudgets')]
  const { disruptionBudgets, unread } = facts.obstacles
  if (unread.PodDisruptionBudget !== undefined)
    return [notRead(check, ['PodDisruptionBudget'], unread.PodDisruptionBudget, 'pdb -A')]
  // Longhorn names each budget as its pod.
  const longhorns = new Set(facts.kube.pods.filter(isLonghorns).map(namespacedName))
  const found = disruptionBudgets
    .filter((budget) => !longhorns.has(namespacedName(budget)))
    .flatMap(({ selector, allowed, healthy, wanted, ...budget }) => {
      const name = namespacedName(budget)
      const ignored = (detail: string, fix: string) => check.harms(namesOf('budget-ignored', [name]), detail, fix)
      if (allowed === 0)
        return ignored(
          `${name} allows no disruption now (${healthy} healthy, ${wanted} wanted), but the run restarts pods regardless of that budget`,
          `${isOneNode(facts) ? '' : 'add a replica on another node first, or '}announce that these pods will be down for a few seconds`,
        )
      const down = mostAtOnce(
        facts.kube.pods.filter(
          (pod) => selector && pod.namespace === budget.namespace && matches(selector, pod.labels),
        ),
        together,
      )
      return down <= allowed
        ? []
        : ignored(
            `the run restarts ${down} pods of ${name} ${together.length > 0 ? 'in one wave' : 'on one node'} at once, and that budget allows ${allowed}`,
            `${isOneNode(facts) ? '' : `spread these pods over more ${together.length > 0 ? 'waves' : 'nodes'} first, or `}announce that they will be down for a few seconds`,
          )
    })
  return orFine(found, check, `${disruptionBudgets.length} budgets`)
}

const longGraceSeconds = 60

/** Pods end as their owners wish, and some take their time: ingress controllers wait for open connections. */
export function podsEndSoon(facts: Facts): Finding[] {
  const check = about('grace-periods', `pods terminate within ${longGraceSeconds} s`)
  const slow = facts.kube.pods.filter(
    ({ hostNetwork, phase, graceSeconds = 0 }) =>
      !hostNetwork && phase === 'Running' && graceSeconds > longGraceSeconds,
  )
  return slow.length === 0
    ? [check.fine('their grace periods are shorter')]
    : [
        check.warns(
          `each of these pods may take longer to terminate, and takes no new connections meanwhile: ${firstFew(slow.map((pod) => `${namespacedName(pod)} (${pod.graceSeconds} s)`))}`,
          'tell their users, or set a shorter terminationGracePeriodSeconds before the run',
        ),
      ]
}

/** Pods restart some minutes into a run, and CronJobs are suspended from its start. */
const shortJobMs = 60_000

/**
 * Pods are recreated by stopping their sandboxes. The kubelet makes no new one for a pod that must never restart.
 * @param due the nodes whose pods restart next. Absent: all, and only after some minutes
 */
export function podsStartAgain(facts: Facts, due?: readonly string[]): Finding[] {
  const check = about('pods-restart', 'every pod starts again after its sandbox was stopped')
  const pods = facts.kube.pods.filter(
    (pod) =>
      !pod.hostNetwork &&
      /^(Running|Pending)$/.test(pod.phase) &&
      !isLonghorns(pod) &&
      (due?.includes(pod.node ?? '') ?? true),
  )
  if (pods.some(({ restartPolicy }) => restartPolicy === undefined)) return [notSaved(check, 'restartPolicy of pods')]
  const { askedMs, cronJobs } = facts.kube
  const isScheduled = ({ namespace, owner }: Pod) =>
    cronJobs.some((one) => one.namespace === namespace && `Job/${one.name}` === owner?.replace(/-\d+$/, ''))
  const isNew = ({ startedMs }: Pod) =>
    due === undefined && (startedMs === null || (askedMs !== undefined && askedMs - startedMs < shortJobMs))
  const {
    others = [],
    ofJobs = [],
    justBegun = [],
  } = Object.groupBy(
    pods.filter(({ restartPolicy }) => restartPolicy === 'Never'),
    (pod) => (!pod.owner?.startsWith('Job/') ? 'others' : isScheduled(pod) && isNew(pod) ? 'justBegun' : 'ofJobs'),
  )
  const wait = 'wait until these Jobs are done. The run suspends CronJobs, but not Jobs that run already'
  const found = [
    ...(others.length === 0
      ? []
      : [
          check.harms(
            namesOf('pod-ends', others.map(namespacedName)),
            `restartPolicy is Never, so these pods will end as Failed: ${firstFew(others.map(namespacedName))}`,
            'wait until these pods have finished. Or create them again after the run',
          ),
        ]),
    ...(ofJobs.length === 0
      ? []
      : [
          check.harms(
            namesOf('pod-ends', ofJobs.map(flowNameOf)),
            `restartPolicy is Never, so these pods of Jobs will fail, and their Jobs start over or give up: ${firstFew(ofJobs.map(namespacedName))}`,
            wait,
          ),
        ]),
    ...(justBegun.length === 0
      ? []
      : [
          check.notes(
            `these pods of CronJobs have just begun, so the run may have to wait for them: ${firstFew(justBegun.map(namespacedName))}`,
            `if they take more than a few minutes, ${wait}`,
          ),
        ]),
  ]
  return orFine(found, check, 'no affected pod has restartPolicy Never')
}

/** Resources that are written while pods move: by the run, by Cilium or by controllers. */
const written = new Set([
  '*',
  '*/*',
  'pods',
  'pods/*',
  'pods/status',
  'nodes',
  'leases',
  'cronjobs',
  'jobs',
  'daemonsets',
  'deployments',
  'helmcharts',
  'endpoints',
  'endpointslices',
  'configmaps',
  'secrets',
  'ciliumnodes',
  'ciliumendpoints',
  'ciliumidentities',
])

/** A webhook with failurePolicy "Fail" refuses requests while its own pods restart. */
export const webhooksReachable = (facts: Facts): Finding[] => webhookFindings(facts, true)

/** The same for a move in which no pod restarts. */
export const webhooksStayReachable = (facts: Facts): Finding[] => webhookFindings(facts, false)

function webhookFindings(facts: Facts, podsRestart: boolean): Finding[] {
  const check = about('webhooks-reachable', 'the API servers reach the admission webhooks')
  if (facts.obstacles === undefined) return [notSaved(check, 'webhooks')]
  const { webhooks, unread } = facts.obstacles
  const kinds = Object.keys(unread)
    .filter((kind) => kind.endsWith('WebhookConfiguration'))
    .sort()
  const why = unread[kinds[0] ?? '']
  if (why !== undefined) return [notRead(check, kinds, why, kinds.join(',').toLowerCase())]
  const found = webhooks.flatMap(({ configuration, name, service, resources }) => {
    if (service === null) return []
    const pods = podsOf(facts, service)
    const webhook = `the webhook ${name} of ${configuration}, served by ${namespacedName(service)},`
    // It guards Longhorn's own objects and volumes, which `volumesSafe` speaks of.
    if (service.name === 'longhorn-admission-webhook') return []
    const affected = resources.filter((resource) => written.has(resource))
    if (affected.length === 0 || (pods.length > 0 && (!podsRestart || pods.every((pod) => pod.hostNetwork)))) return []
    return check.warns(
      `${webhook} ${pods.length === 0 ? 'has no running pod' : 'is down while its pods restart'}. Until the webhook answers, the API refuses changes to ${firstFew(affected)}`,
      `${isOneNode(facts) ? '' : 'run two replicas on different nodes, or '}set the webhook's failurePolicy to Ignore during the move`,
    )
  })
  return orFine(
    found,
    check,
    webhooks.length === 0
      ? 'no webhook has failurePolicy "Fail"'
      : `${webhooks.length} webhooks have failurePolicy "Fail", ${podsRestart ? 'none for resources that the move changes' : 'and their pods keep running'}`,
  )
}

export function podsOf(facts: Facts, service: { namespace: string; name: string }): Pod[] {
  const known = facts.kube.services.find((one) => namespacedName(one) === namespacedName(service))
  return known === undefined ? [] : podsBehind(facts.kube.pods, known)
}

/** A run resumes only what it has suspended itself, so one that the owner has suspended stays so. */
function ciliumReleasesSuspended(facts: Facts, check: Check): Finding[] {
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

const jobsPaused = about('jobs-paused', 'CronJobs and Flux do not disturb the run')

/**
 * A resumed CronJob starts the last Job that it has missed, unless that Job's deadline has passed. Any schedule counts, because a
 * run that has stopped may leave CronJobs suspended for days.
 */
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

/**
 * A run suspends Flux and CronJobs itself. It cannot suspend Argo CD and Fleet. A move in place only suspends CronJobs, in its commit.
 * @param from where the run suspends them
 */
export function gitopsPaused(facts: Facts, from: 'the start' | 'the stages' | 'never'): Finding[] {
  // A move in place changes only fields of the owner's objects that their manifests leave out.
  const mayUndo = from === 'the start'
  const check = about('gitops', 'no GitOps tool undoes changes during the run')
  const found: Finding[] = []
  if (facts.obstacles === undefined) found.push(notSaved(check, 'Applications of Argo CD'))
  const unread = facts.obstacles?.unread.Application
  if (unread !== undefined)
    found.push(
      check.unsure(
        `Applications of Argo CD could not be read: ${unread}`,
        'look at them yourself: kubectl get applications -A',
      ),
    )
  const applications = facts.obstacles?.argo ?? []
  const argo = facts.kube.pods.find(({ name }) => /argo-?cd-application-controller-/.test(name))
  const controller = argo
    ? `${argo.namespace} scale ${workloadForKubectl(argo)}`
    : 'argocd scale statefulset argocd-application-controller'
  const isStopped = argo === undefined && facts.kube.pods.some(({ name }) => /argo-?cd-repo-server-/.test(name))
  if (applications.length > 0 && !isStopped && mayUndo)
    found.push(
      check.warns(
        `Argo CD syncs by itself, and it is not known whether a sync undoes a change of the run, such as a suspended CronJob: ${firstFew(applications.map(namespacedName))}`,
        `stop Argo CD until the move is done: kubectl -n ${controller} --replicas 0`,
      ),
    )
  const fleet = facts.kube.pods.find(({ name, phase }) => /^fleet-agent(-|$)/.test(name) && phase === 'Running')
  if (fleet !== undefined && mayUndo)
    found.push(
      check.warns(
        `Fleet syncs by itself, and it is not known whether a sync undoes a change of the run, such as a suspended CronJob: ${namespacedName(fleet)}`,
        `stop Fleet until the move is done: kubectl -n ${fleet.namespace} scale ${workloadForKubectl(fleet)} --replicas 0`,
      ),
    )
  found.push(...ciliumReleasesSuspended(facts, check))
  const active = facts.kube.flux.filter((one) => !one.suspended).length
  const jobs = facts.kube.cronJobs.filter((one) => !one.suspended).length
  const both = `${active} objects of Flux and ${jobs} CronJobs`
  const said = {
    'the start': `the run suspends and resumes ${both}`,
    'the stages': `${both} keep running until the commit, which suspends CronJobs. The run suspends both for the stages after the move`,
    never: `${both} keep running, except that the commit suspends CronJobs`,
  }
  return [
    ...orFine(
      found,
      check,
      mayUndo ? 'no Argo CD or Fleet that syncs by itself' : 'the move needs no GitOps tool to be stopped',
    ),
    ...orFine(from === 'never' ? [] : jobsSkipped(facts), jobsPaused, said[from]),
  ]
}

/** Cilium takes the addresses of a dummy link for the node's own, even while it is down: pkg/datapath/tables/node_address.go */
function policiesClosingCache(facts: Facts, { cilium }: Inventory): string[] {
  const { facts: then } = afterMove(facts, cilium)
  const judges = { today: evaluatorOf(facts.kube), later: evaluatorOf(then.kube, ciliumOn(then, cilium)) }
  // The cache may also hold the ClusterIP of the cluster's DNS, which Cilium translates.
  const clusterIps = facts.kube.services.flatMap(({ clusterIp, clusterIp6 }) => [clusterIp, clusterIp6])
  const queries = facts.kube.pods.filter(isAlive).flatMap((pod) =>
    (facts.nodes[pod.node ?? '']?.network.links.find(({ name }) => name === 'nodelocaldns')?.addresses ?? [])
      .map((one) => one.replace(/\/.*/, ''))
      .filter((address) => !clusterIps.includes(address) && !address.startsWith('fe80:'))
      .map(
        (address): Flow => ({
          from: { kind: 'pod', pod },
          to: { kind: 'node', name: '', addresses: [address] },
          port: 53,
          protocol: 'UDP',
        }),
      ),
  )
  const lost = queries.filter((one) => judges.today.verdict(one).allowed && !judges.later.verdict(one).allowed)
  return [...new Set(lost.flatMap((one) => [...decidersOf(judges, one)].map(namespacedName)))]
}

/** NodeLocal DNSCache answers on a link of its own, on the node. */
export function dnsCaches(facts: Facts, inventory: Inventory): Finding {
  const check = about('node-local-dns', 'pods query the cluster DNS directly')
  const caching = Object.values(facts.nodes).filter(({ network }) =>
    network.links.some((link) => link.name === 'nodelocaldns'),
  )
  if (caching.length === 0) return check.fine('no node has the interface of a NodeLocal DNSCache')
  const closing = policiesClosingCache(facts, inventory)
  if (closing.length > 0)
    return check.harms(
      namesOf('policy-closes', closing),
      `the pods of ${firstFew(closing)} would lose NodeLocal DNSCache: under Cilium, no ipBlock matches the address of the cache`,
      'add an egress rule to these policies that has port 53 for UDP and TCP, and no "to"',
    )
  return check.unsure(
    `NodeLocal DNSCache runs on ${firstFew(caching.map(({ name }) => name))}. The move was never tested with NodeLocal DNSCache`,
    'allow DNS to the nodes in your policies: under Cilium, no ipBlock matches the address of the cache. Test DNS after the run',
  )
}
