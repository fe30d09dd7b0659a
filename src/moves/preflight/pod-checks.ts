import { asBeforeMove } from '../../cluster/cilium/before-move.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { mostAtOnce, type Pod } from '../../cluster/pods/turns.ts'
import { flowNameOf } from '../../cluster/pods/workload.ts'
import { decidersOf } from '../../cluster/policies/compare.ts'
import { withPlannedCorrections } from '../../cluster/policies/earlier-releases/correction.ts'
import { isAlive } from '../../cluster/policies/ends.ts'
import { ciliumOn } from '../../cluster/policies/enforcers.ts'
import { atNode, evaluatorOf, type Flow, matches } from '../../cluster/policies/verdict.ts'
import { withMatchMode } from '../../cluster/values/range-matching.ts'
import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import type { Rule } from '../../model/rules/rule.ts'
import { about, type Check, firstFew, namesOf, orFine, readAgain } from '../../model/steps/finding.ts'
import { waves } from '../../model/steps/waves.ts'

export const notSaved = (check: Check, what: string): Finding =>
  check.unsure(`the saved facts have no ${what}`, readAgain)

/**
 * Says why the objects of these kinds are unknown, if they are. They could show a harm. A name accepts that, because the owner can't
 * mend a format that migrate does not know.
 */
export function notRead(check: Check, { obstacles }: Facts, ...asked: string[]): Finding[] {
  if (obstacles === undefined) return [notSaved(check, `objects of the kind ${asked.join(' or ')}`)]
  const kinds = asked.filter((kind) => obstacles.unread[kind] !== undefined)
  if (kinds[0] === undefined) return []
  const detail = `the objects of the kind ${kinds.join(' and ')} could not be read, so it is not known whether the run does harm here: ${obstacles.unread[kinds[0]]}`
  const fix = `plan again when the API lists them. If it can't, look at them yourself: kubectl get ${kinds.join(',').toLowerCase()} -A`
  return [check.harms(namesOf('not-read', kinds), detail, fix)]
}

/** Longhorn runs these pods for ever, and replaces them itself. `volumesSafe` says what to do about Longhorn. */
const isLonghorns = ({ owner }: Pod): boolean =>
  /^(InstanceManager|ShareManager|BackingImageManager)\//.test(owner ?? '')

export const isOneNode = ({ nodes }: Facts): boolean => Object.keys(nodes).length === 1

const budgetsKept = about('disruption-budgets', 'PodDisruptionBudgets allow a restart of their pods')

/** @param together the groups of nodes that restart their pods at the same time */
export function budgetsAllow(facts: Facts, together: readonly (readonly string[])[] = []): Finding[] {
  const unread = notRead(budgetsKept, facts, 'PodDisruptionBudget')
  if (unread.length > 0) return unread
  const { disruptionBudgets = [] } = facts.obstacles ?? {}
  // Longhorn names each budget as its pod.
  const longhorns = new Set(facts.kube.pods.filter(isLonghorns).map(namespacedName))
  const found = disruptionBudgets
    .filter((budget) => !longhorns.has(namespacedName(budget)))
    .flatMap(({ selector, allowed, healthy, wanted, ...budget }) => {
      const name = namespacedName(budget)
      const ignored = (detail: string, fix: string) => budgetsKept.harms(namesOf('budget-ignored', [name]), detail, fix)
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
  return orFine(found, budgetsKept, `${disruptionBudgets.length} budgets`)
}

const longGraceSeconds = 60

const endsSoon = about('grace-periods', 'pods terminate within a minute')

/** Pods end as their owners wish, and some take their time: ingress controllers wait for open connections. */
export function podsEndSoon(facts: Facts): Finding[] {
  const slow = facts.kube.pods.filter(
    ({ hostNetwork, phase, graceSeconds = 0 }) =>
      !hostNetwork && phase === 'Running' && graceSeconds > longGraceSeconds,
  )
  if (slow.length === 0) return [endsSoon.fine('their grace periods are shorter')]
  return [
    endsSoon.warns(
      `each of these pods may take longer to terminate, and takes no new connections meanwhile: ${firstFew(slow.map((pod) => `${namespacedName(pod)} (${pod.graceSeconds} s)`))}`,
      'tell their users, or set a shorter terminationGracePeriodSeconds before the run',
    ),
  ]
}

/** Pods restart some minutes into a run, and CronJobs are suspended from its start. */
const shortJobMs = 60_000

export const startsAgain: Check = about('pods-restart', 'every pod starts again after its sandbox was stopped')

/** @param due the nodes whose pods restart next. Absent: all, and only after some minutes */
export function podsStartAgain(facts: Facts, due?: readonly string[]): Finding[] {
  const pods = facts.kube.pods.filter(
    (pod) =>
      !pod.hostNetwork &&
      /^(Running|Pending)$/.test(pod.phase) &&
      !isLonghorns(pod) &&
      (due?.includes(pod.node ?? '') ?? true),
  )
  if (pods.some(({ restartPolicy }) => restartPolicy === undefined))
    return [notSaved(startsAgain, 'restartPolicy of pods')]
  const { askedMs, cronJobs } = facts.kube
  const isScheduled = ({ namespace, owner }: Pod) =>
    cronJobs.some((one) => one.namespace === namespace && `Job/${one.name}` === owner?.replace(/-\d+$/, ''))
  const isNew = ({ startedMs }: Pod) =>
    due === undefined && (startedMs === null || (askedMs !== undefined && askedMs - startedMs < shortJobMs))
  const ending = pods.filter((pod) => pod.restartPolicy === 'Never' && !(isScheduled(pod) && isNew(pod)))
  const found = [...Map.groupBy(ending, ({ owner }) => owner?.startsWith('Job/') === true)].map(([areOfJobs, some]) =>
    startsAgain.harms(
      namesOf('pod-ends', some.map(areOfJobs ? flowNameOf : namespacedName)),
      `restartPolicy is Never, so these pods ${areOfJobs ? 'of Jobs will fail, and their Jobs start over or give up' : 'will end as Failed'}: ${firstFew(some.map(namespacedName))}`,
      areOfJobs
        ? 'wait until these Jobs are done. The run suspends CronJobs, but not Jobs that run already'
        : 'wait until these pods have finished. Or create them again after the run',
    ),
  )
  return orFine(found, startsAgain, 'no pod with restartPolicy Never is expected to run until its restart')
}

const cacheLinkOf = (node?: NodeFacts) => node?.network.links.find(({ name }) => name === 'nodelocaldns')

function policiesClosingCache(facts: Facts, { cilium }: Inventory): string[] {
  const judges = { today: evaluatorOf(facts.kube), later: evaluatorOf(facts.kube, ciliumOn(facts, cilium)) }
  // The cache may also hold the ClusterIP of the cluster's DNS, which Cilium translates.
  const clusterIps = facts.kube.services.flatMap(({ clusterIp, clusterIp6 }) => [clusterIp, clusterIp6])
  const queries = facts.kube.pods.filter(isAlive).flatMap((pod) =>
    (cacheLinkOf(facts.nodes[pod.node ?? ''])?.addresses ?? [])
      .map((one) => one.replace(/\/.*/, ''))
      .filter((address) => !clusterIps.includes(address) && !address.startsWith('fe80:'))
      .map(
        (address): Flow => ({
          from: { kind: 'pod', pod },
          to: atNode(pod.node ?? '', address),
          port: 53,
          protocol: 'UDP',
        }),
      ),
  )
  const lost = queries.filter((one) => judges.today.verdict(one).allowed && !judges.later.verdict(one).allowed)
  return [...new Set(lost.flatMap((one) => [...decidersOf(judges, one)].map(namespacedName)))]
}

export const podsCanRestart: Rule = {
  checks: [startsAgain, endsSoon],
  accepts: {
    'pod-ends:NAMESPACE/NAME':
      'that pod fails when the pods restart. The name is that of the pod, or of its Job or CronJob',
  },
  about: ['restarts-pods'],
  step: 'pods-can-move',
  reads: ['kube'],
  find: (now) => [...podsStartAgain(now), ...podsEndSoon(now)],
  reason:
    'A run recreates a pod by stopping its sandbox. The kubelet makes no new one for a pod with `restartPolicy: Never`. The step `jobs-done` waits up to 5 min for such pods. The plan does not block for one that a CronJob has started within the last minute.',
  remedy: 'Wait until these pods have finished.',
  restsOn: { own: 'the step pods' },
  examples: [
    { in: 'restarts', fires: { 'kube.pods.8.restartPolicy': 'Never' }, remedy: { 'kube.pods.8.phase': 'Succeeded' } },
  ],
}

export const budgetsAllowRestarts: Rule = {
  checks: [budgetsKept],
  accepts: {
    'budget-ignored:NAMESPACE/NAME': 'more pods restart at once than their PodDisruptionBudget allows',
    'not-read:KIND': 'the API did not list the budgets, so the run may ignore one unseen',
  },
  about: ['restarts-pods'],
  step: 'pods-can-move',
  reads: ['kube', 'obstacles'],
  find: (now, run) => budgetsAllow(now, run.effects.has('restarts-waves') ? waves(run).map(({ nodes }) => nodes) : []),
  reason: 'A run restarts pods where they are, and evicts none. So no PodDisruptionBudget can hold it back.',
  remedy: 'Add a replica on another node, or announce the interruption.',
  restsOn: { own: 'the step pods' },
  examples: [
    {
      in: 'restarts',
      fires: { 'obstacles.disruptionBudgets+': { namespace: 'web', name: 'db', allowed: 0, healthy: 1, wanted: 1 } },
      remedy: { 'obstacles.disruptionBudgets.0': { allowed: 1, healthy: 2 } },
    },
  ],
}

export const dnsCacheReached: Rule = {
  checks: [about('node-local-dns', 'pods query the cluster DNS directly')],
  accepts: { 'policy-closes:NAMESPACE/NAME': 'the pods of that policy lose NodeLocal DNSCache' },
  about: ['switches-pods'],
  step: 'pods-can-move',
  ...asBeforeMove(['kube', 'unit', 'k3s', 'host', 'network'], (now, run, here) => {
    const caching = Object.values(now.nodes).filter(cacheLinkOf)
    if (caching.length === 0) return here.fine('no node has the interface of a NodeLocal DNSCache')
    const closing = policiesClosingCache(withPlannedCorrections(now, run), withMatchMode(run))
    if (closing.length > 0)
      return here.harms(
        namesOf('policy-closes', closing),
        `the pods of ${firstFew(closing)} would lose NodeLocal DNSCache: Cilium takes the address of the cache for the node, which their ipBlocks do not match`,
        'add an egress rule to these policies that has port 53 for UDP and TCP, and no "to"',
      )
    return here.unsure(
      `NodeLocal DNSCache runs on ${firstFew(caching.map(({ name }) => name))}. The move was never tested with NodeLocal DNSCache`,
      'allow DNS to the nodes in your policies: Cilium takes the address of the cache for the node. Test DNS after the run',
    )
  }),
  reason:
    "NodeLocal DNSCache answers on a dummy interface. Cilium takes that address for the node's own, so an `except` with any address of the node refuses it.",
  remedy: 'Add an egress rule that has port 53 and no `to`.',
  restsOn: { source: 'Cilium v1.19.6, pkg/datapath/tables/node_address.go' },
  examples: [
    { fires: { 'a1.network.links+': { name: 'nodelocaldns', addresses: ['169.254.20.10/32'] } }, remedy: 'undo' },
  ],
}
