/** What one look at the cluster shows, in the sentences and rows that the preview, the rollback's end and `status` share. Pure. */

import { hasStrayPods } from '../../cluster/cilium/carried-pods.ts'
import { deadMember } from '../../cluster/datastore/quorum.ts'
import { isActive, isComing, isStopped } from '../../cluster/k3s/unit.ts'
import type { NodeRow } from '../../engine/events.ts'
import type { Finding } from '../../engine/model.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { hasOurCordon } from './cordon.ts'
import { targetOf, wouldHarm } from './decide.ts'
import type { Outlook } from './look.ts'
import {
  deadMembers,
  isReady,
  lacksQuorum,
  networkOf,
  type Observed,
  stillOnCilium,
  whyNotRestarted,
} from './observed.ts'
import { areText, problemOf } from './problems.ts'

export const mostLines = 3

export const isListed = ({ kube }: Observed, name: string): boolean =>
  kube?.nodes.some((node) => node.name === name) ?? true

export const cordoned = ({ kube }: Observed): string[] =>
  (kube?.nodes ?? []).filter(hasOurCordon).map(({ name }) => name)

function k3sOf({ unit }: NodeFacts): NodeRow['k3s'] {
  if (isActive(unit)) return 'running'
  if (isComing(unit)) return 'starting'
  return isStopped(unit) ? 'stopped' : 'failing'
}

function toDoOnSilent(observed: Observed, name: string): string {
  if (isReady(observed, name)) return 'repair SSH; the API says Ready'
  return isListed(observed, name) ? 'bring it back, or delete it' : 'take it out of the inventory'
}

/** The nodes that need a restart of K3s and get none, with why. */
const notRestarted = ({ observed, work }: Outlook): Map<string, Finding> =>
  new Map(
    work
      .flatMap(({ needed }) => needed)
      .flatMap((task) => {
        const harm = wouldHarm(observed, task)
        return harm ? [[targetOf(task), harm] as const] : []
      }),
  )

export function nodeRows(
  names: readonly string[],
  { observed, work }: Outlook,
  ofRollback = 'repeat the rollback',
): NodeRow[] {
  const held = notRestarted({ observed, work })
  return names.map((name): NodeRow => {
    const node = observed.nodes.find((one) => one.name === name)
    if (node === undefined)
      return { name, network: 'unknown', k3s: 'unknown', startsPods: 'unknown', toDo: toDoOnSilent(observed, name) }
    const problem = problemOf(observed, node)
    const isCordoned = cordoned(observed).includes(name)
    const isLeft = work.some(({ needed }) => needed.some((task) => targetOf(task) === name))
    return {
      name,
      network: networkOf(observed, node),
      k3s: k3sOf(node),
      startsPods: (problem && !problem.startsPods) || isCordoned || observed.kube === null ? 'no' : 'yes',
      toDo:
        problem?.repair ??
        (held.has(name) ? 'make K3s safe to restart' : null) ??
        (problem || isCordoned || isLeft ? ofRollback : null),
    }
  })
}

/** One sentence for each thing that is broken now. The nodes that are not Ready come first. */
export function whatIsBroken({ observed, work }: Outlook): string[] {
  const sick = observed.nodes
    .toSorted((a, b) => Number(isReady(observed, a.name)) - Number(isReady(observed, b.name)))
    .flatMap((node) => {
      const problem = problemOf(observed, node)
      return problem ? { name: node.name, says: problem.says } : []
    })
  const alike = [...Map.groupBy(sick, ({ says }) => says([])).values()]
  const namesOf = (nodes: typeof sick) => nodes.map(({ name }) => name)
  const others = namesOf(alike.slice(mostLines).flat())
  const apart = stillOnCilium(observed).flatMap(({ name }) => (namesOf(sick).includes(name) ? [] : name))
  const astray = observed.nodes.filter(hasStrayPods).map(({ name }) => name)
  const silent = [...observed.silent.keys()]
  const [listed, deleted] = [
    silent.filter((name) => isListed(observed, name)),
    silent.filter((name) => !isListed(observed, name)),
  ]
  const noApi = lacksQuorum(observed) ? 'etcd has no quorum, so the API is down' : 'The API does not answer'
  return [
    ...[...notRestarted({ observed, work })].slice(0, mostLines).map(whyNotRestarted),
    ...alike.slice(0, mostLines).flatMap((nodes) => nodes[0]?.says(namesOf(nodes)) ?? []),
    ...(others.length > 0 ? [`No pod starts on ${firstFew(others)} either`] : []),
    ...(apart.length > 0 ? [`${areText(apart)} still on Cilium, so pods there reach no node on flannel`] : []),
    ...(astray.length > 0
      ? [
          `Pods on ${firstFew(astray)} have started on flannel, so they reach no pod on Cilium. Unless they are still starting, delete them`,
        ]
      : []),
    ...(listed.length > 0 ? [`${firstFew(listed)} ${listed.length === 1 ? 'does' : 'do'} not answer over SSH`] : []),
    ...(deleted.length > 0 ? [`The cluster no longer has ${firstFew(deleted)}`] : []),
    ...(observed.kube === null ? [noApi] : []),
  ]
}

/** All that is wrong. With a dead member of etcd, a rollback can finish all the same. */
export const whatIsWrong = (outlook: Outlook): string[] => [
  ...whatIsBroken(outlook),
  ...deadMembers(outlook.observed).slice(0, mostLines).map(deadMember.says),
]

export function whereThePodsAre(observed: Observed): string {
  if (observed.nodes.length === 0) return 'It is not known which network the pods use'
  const all = observed.nodes.length + observed.silent.size
  const count = (network: string) => observed.nodes.filter((node) => networkOf(observed, node) === network).length
  const network = count('flannel') > 0 ? 'flannel' : 'Cilium'
  const on = count(network.toLowerCase())
  return on === all ? `All nodes are on ${network}` : `${on} of ${all} nodes are on ${network}`
}
