/** What a rollback says when it can do nothing more: whether its goal is reached, and else what is wrong and who must repair it. Pure. */
import { FailedError, messageOf } from '../../base/errors.ts'
import { ifGoneForGood } from '../../engine/lock.ts'
import { CLUSTER } from '../../engine/model.ts'
import type { NodeRow } from '../../engine/operator.ts'
import type { Decision } from '../../engine/rounds-model.ts'
import type { NodeFacts } from '../facts/facts.ts'
import { runsFlannel } from '../k3s/facts.ts'
import { isActive, isComing, isStopped } from '../k3s/unit.ts'
import { firstFew } from '../steps/finding.ts'
import { cordonedText, hasOurCordon } from './cordon.ts'
import { targetOf } from './decide.ts'
import type { Goal } from './goal.ts'
import type { Outlook, RunOnWorld } from './look.ts'
import { problemOf } from './problems.ts'
import { isHealthy, isServer, lacksQuorum, networkOf, type Sight, strangers } from './sight.ts'
import type { Try } from './tries.ts'

/** After the last action, a node gets this long to become Ready. */
const settleMs = 60_000
const mostLines = 3

const isListed = ({ kube }: Sight, name: string): boolean => kube?.nodes.some((node) => node.name === name) ?? true

const cordoned = ({ kube }: Sight): string[] => (kube?.nodes ?? []).filter(hasOurCordon).map(({ name }) => name)

function k3sOf({ unit }: NodeFacts): NodeRow['k3s'] {
  if (isActive(unit)) return 'running'
  if (isComing(unit)) return 'starting'
  return isStopped(unit) ? 'stopped' : 'failing'
}

export function nodeRows(
  names: readonly string[],
  { sight, work }: Outlook,
  ofRollback = 'repeat the rollback',
): NodeRow[] {
  return names.map((name): NodeRow => {
    const node = sight.nodes.find((one) => one.name === name)
    const toDo = isListed(sight, name) ? 'bring it back, or delete it' : 'take it out of the inventory'
    if (node === undefined) return { name, network: 'unknown', k3s: 'unknown', startsPods: 'unknown', toDo }
    const problem = problemOf(sight, node)
    const isCordoned = cordoned(sight).includes(name)
    const isLeft = work.some(({ needed }) => needed.some((task) => targetOf(task) === name))
    return {
      name,
      network: networkOf(sight, node),
      k3s: k3sOf(node),
      startsPods: problem || isCordoned || sight.kube === null ? 'no' : 'yes',
      toDo: problem?.repair ?? (problem || isCordoned || isLeft ? ofRollback : null),
    }
  })
}

/** One sentence for each thing that is broken now. The nodes that are not Ready come first. */
export function whatIsBroken(sight: Sight): string[] {
  const isReady = ({ name }: NodeFacts) => (sight.kube?.nodes.some((one) => one.name === name && one.ready) ? 1 : 0)
  const sick = sight.nodes
    .toSorted((a, b) => isReady(a) - isReady(b))
    .flatMap((node) => {
      const problem = problemOf(sight, node)
      return problem ? { name: node.name, says: problem.says } : []
    })
  const alike = [...Map.groupBy(sick, ({ says }) => says([])).values()]
  const namesOf = (nodes: typeof sick) => nodes.map(({ name }) => name)
  const others = namesOf(alike.slice(mostLines).flat())
  const silent = [...sight.silent.keys()]
  const [listed, deleted] = [
    silent.filter((name) => isListed(sight, name)),
    silent.filter((name) => !isListed(sight, name)),
  ]
  const noApi = lacksQuorum(sight) ? 'etcd has no quorum, so the API is down' : 'The API does not answer'
  return [
    ...alike.slice(0, mostLines).flatMap((nodes) => nodes[0]?.says(namesOf(nodes)) ?? []),
    ...(others.length > 0 ? [`No pod starts on ${firstFew(others)} either`] : []),
    ...(listed.length > 0 ? [`${firstFew(listed)} ${listed.length === 1 ? 'does' : 'do'} not answer over SSH`] : []),
    ...(deleted.length > 0 ? [`The cluster no longer has ${firstFew(deleted)}`] : []),
    ...(sight.kube === null ? [noApi] : []),
  ]
}

export function whereThePodsAre(sight: Sight): string {
  if (sight.nodes.length === 0) return 'It is not known which network the pods use'
  const all = sight.nodes.length + sight.silent.size
  const count = (network: string) => sight.nodes.filter((node) => networkOf(sight, node) === network).length
  const network = count('flannel') > 0 ? 'flannel' : 'Cilium'
  const on = count(network.toLowerCase())
  return on === all ? `All nodes are on ${network}` : `${on} of ${all} nodes are on ${network}`
}

/** An agent has no flags of its own to look at. */
function staleServers(sight: Sight, tries: readonly Try[]): string[] {
  const isRestarted = (name: string) => tries.some((one) => one.target === name && one.stepId === 'commit-agents-back')
  const agents = sight.nodes.filter(
    (node) => !isServer(node) && isHealthy(node) && !runsFlannel(node) && isRestarted(node.name),
  )
  const servers = sight.servers.filter((name) => !sight.nodes.some((node) => node.name === name && runsFlannel(node)))
  if (agents.length === 0 || servers.length === 0) return []
  return [
    `${firstFew(agents.map(({ name }) => name))} restarted without flannel. An agent takes its flags from any server, and ${firstFew(servers)} still has flannel switched off. If you can't reach that server over SSH, stop K3s there from its console, or power it off`,
  ]
}

/** What a command's rollback has done, and what else it could do. */
export interface Course {
  tries: readonly Try[]
  /** One sentence for each cordon that it has set or lifted, and for each pod that it has deleted. */
  changes: readonly string[]
  /** The command that leads to flannel, if the goal keeps the pods on Cilium. */
  toFlannel: string | undefined
}

export function ending(
  { world, facts }: RunOnWorld,
  goal: Goal,
  { sight, work }: Outlook,
  { tries, changes: made, toFlannel }: Course,
): Decision {
  const names = world.inventory.nodes.map(({ name }) => name)
  const nodes = nodeRows(names, { sight, work })
  const earlier = cordoned(sight).filter((name) => !made.includes(cordonedText(name)))
  const changes = [...made, ...earlier.map((name) => `${name} stays cordoned until it is back on flannel`)]
  const passing = sight.nodes.filter((node) => problemOf(sight, node)?.mayPass).map(({ name }) => name)
  const lastMs = tries.at(-1)?.endMs ?? 0
  if (passing.length > 0 && sight.nowMs - lastMs < sight.pace * settleMs)
    return { kind: 'wait', text: `${firstFew(passing)} to start pods` }

  const unlisted = Object.keys(facts.nodes).filter(
    (name) => !names.includes(name) && sight.kube && isListed(sight, name),
  )
  const broken = [
    ...whatIsBroken(sight),
    ...unlisted.map((name) => `${name} is a node of the cluster, but not of the inventory`),
    ...strangers(sight)
      .filter((name) => goal.isFlannel && work.length > 0 && !unlisted.includes(name))
      .map(
        (name) =>
          `${name} has joined the cluster, and runs Cilium. Delete that node, and let it join again after the rollback`,
      ),
  ]
  const wanted = goal.isFlannel ? 'flannel' : 'cilium'
  const isThere = nodes.every(({ network, toDo }) => network === wanted && toDo === null)
  if (broken.length === 0 && work.length === 0 && isThere) return { kind: 'end', nodes, changes, left: null }

  const failures = work.flatMap(({ part, step, needed }) =>
    needed.flatMap((task) => {
      const { error } = tries.findLast((one) => one.stepId === step.stepId && one.target === targetOf(task)) ?? {}
      // Lost traffic is judged only on a healthy cluster.
      const isShown = error && !(step.stepId === 'traffic-way-back' && broken.length > 0)
      return isShown ? { title: part.title, stepId: step.stepId, target: targetOf(task), error } : []
    }),
  )
  const failed = [...Map.groupBy(failures, ({ title }) => title)].slice(0, mostLines).map(([title, alike]) => {
    const where = [...new Set(alike.flatMap(({ target }) => (target === CLUSTER ? [] : target)))]
    return `The rollback could not ${title}${where.length > 0 ? ` (${firstFew(where)})` : ''}: ${messageOf(alike[0]?.error)}`
  })
  const staysOnCilium = goal.isFlannel && sight.nodes.length > 0 && nodes.every(({ network }) => network !== 'flannel')
  const standing = staysOnCilium
    ? 'The pods stay on Cilium, which keeps running, because not every healthy node can get flannel now'
    : `${whereThePodsAre(sight)}, but the rollback is not finished`
  const reason = [...broken, ...staleServers(sight, tries), ...failed, standing]
    .map((line) => `${line.replace(/\.$/, '')}.`)
    .join('\n')
  const silent = [...sight.silent.keys()]
  const next = silent.some((name) => !isListed(sight, name))
    ? 'Take the deleted node out of the inventory. Then run'
    : silent.length > 0
      ? `${ifGoneForGood.replace('it is', `${firstFew(silent)} is`)}. Otherwise bring back ${firstFew(silent)}, and run`
      : 'When that is repaired, run'
  // The pods may not stay where they are, or they have lost traffic.
  const isFailure = failures.some(
    ({ stepId, error }) => ['switch', 'traffic-way-back'].includes(stepId) && error instanceof FailedError,
  )
  const instead = !goal.isFlannel && toFlannel && { instead: `To go back to flannel instead, run: ${toFlannel}` }
  return { kind: 'end', nodes, changes, left: { reason, next, isFailure, ...instead } }
}
