/** What one look at the cluster shows, in the sentences and rows that the preview, the rollback's end and `status` share. Pure. */

import { deadMember } from '../../cluster/datastore/quorum.ts'
import { isActive, isComing, isStopped } from '../../cluster/k3s/unit.ts'
import type { Finding } from '../../engine/model.ts'
import type { NodeRow } from '../../engine/operator.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { hasOurCordon } from './cordon.ts'
import { targetOf, wouldHarm } from './decide.ts'
import type { Outlook } from './look.ts'
import { deadMembers, hasStrayPods, isReady, lacksQuorum, networkOf, type Sight, stillOnCilium } from './observed.ts'
import { areText, problemOf } from './problems.ts'

export const mostLines = 3

export const isListed = ({ kube }: Sight, name: string): boolean =>
  kube?.nodes.some((node) => node.name === name) ?? true

export const cordoned = ({ kube }: Sight): string[] => (kube?.nodes ?? []).filter(hasOurCordon).map(({ name }) => name)

function k3sOf({ unit }: NodeFacts): NodeRow['k3s'] {
  if (isActive(unit)) return 'running'
  if (isComing(unit)) return 'starting'
  return isStopped(unit) ? 'stopped' : 'failing'
}

function toDoOnSilent(sight: Sight, name: string): string {
  if (isReady(sight, name)) return 'repair SSH; the API says Ready'
  return isListed(sight, name) ? 'bring it back, or delete it' : 'take it out of the inventory'
}

/** The nodes that need a restart of K3s and get none, with why. */
const notRestarted = ({ sight, work }: Outlook): Map<string, Finding> =>
  new Map(
    work
      .flatMap(({ needed }) => needed)
      .flatMap((task) => {
        const harm = wouldHarm(sight, task)
        return harm ? [[targetOf(task), harm] as const] : []
      }),
  )

export const notRestartedText = (outlook: Outlook): string[] =>
  [...notRestarted(outlook)]
    .slice(0, mostLines)
    .map(([name, { detail, fix }]) => `The rollback does not restart K3s on ${name}: ${detail}. To repair that, ${fix}`)

export function nodeRows(
  names: readonly string[],
  { sight, work }: Outlook,
  ofRollback = 'repeat the rollback',
): NodeRow[] {
  const held = notRestarted({ sight, work })
  return names.map((name): NodeRow => {
    const node = sight.nodes.find((one) => one.name === name)
    if (node === undefined)
      return { name, network: 'unknown', k3s: 'unknown', startsPods: 'unknown', toDo: toDoOnSilent(sight, name) }
    const problem = problemOf(sight, node)
    const isCordoned = cordoned(sight).includes(name)
    const isLeft = work.some(({ needed }) => needed.some((task) => targetOf(task) === name))
    return {
      name,
      network: networkOf(sight, node),
      k3s: k3sOf(node),
      startsPods: problem || isCordoned || sight.kube === null ? 'no' : 'yes',
      toDo:
        problem?.repair ??
        (held.has(name) ? 'make K3s safe to restart' : null) ??
        (problem || isCordoned || isLeft ? ofRollback : null),
    }
  })
}

/** One sentence for each thing that is broken now. The nodes that are not Ready come first. */
export function whatIsBroken(sight: Sight): string[] {
  const sick = sight.nodes
    .toSorted((a, b) => Number(isReady(sight, a.name)) - Number(isReady(sight, b.name)))
    .flatMap((node) => {
      const problem = problemOf(sight, node)
      return problem ? { name: node.name, says: problem.says } : []
    })
  const alike = [...Map.groupBy(sick, ({ says }) => says([])).values()]
  const namesOf = (nodes: typeof sick) => nodes.map(({ name }) => name)
  const others = namesOf(alike.slice(mostLines).flat())
  const apart = stillOnCilium(sight).flatMap(({ name }) => (namesOf(sick).includes(name) ? [] : name))
  const astray = sight.nodes.filter(hasStrayPods).map(({ name }) => name)
  const silent = [...sight.silent.keys()]
  const [listed, deleted] = [
    silent.filter((name) => isListed(sight, name)),
    silent.filter((name) => !isListed(sight, name)),
  ]
  const noApi = lacksQuorum(sight) ? 'etcd has no quorum, so the API is down' : 'The API does not answer'
  return [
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
    ...(sight.kube === null ? [noApi] : []),
  ]
}

/** A rollback can finish all the same. */
export const deadMembersText = (sight: Sight): string[] => deadMembers(sight).slice(0, mostLines).map(deadMember.says)

export function whereThePodsAre(sight: Sight): string {
  if (sight.nodes.length === 0) return 'It is not known which network the pods use'
  const all = sight.nodes.length + sight.silent.size
  const count = (network: string) => sight.nodes.filter((node) => networkOf(sight, node) === network).length
  const network = count('flannel') > 0 ? 'flannel' : 'Cilium'
  const on = count(network.toLowerCase())
  return on === all ? `All nodes are on ${network}` : `${on} of ${all} nodes are on ${network}`
}
