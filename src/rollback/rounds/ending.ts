/** What a rollback says when it can do nothing more: whether its goal is reached, and else what is wrong and who must repair it. Pure. */

import { KubeUnreachableError } from '../../access/kube/errors.ts'
import { FailedError, messageOf } from '../../base/errors.ts'
import { hasStrayPods } from '../../cluster/cilium/carried-pods.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import { goneForGoodPage } from '../../engine/lock.ts'
import { CLUSTER } from '../../engine/model.ts'
import type { Decision } from '../../engine/rounds-model.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { openedText } from '../../moves/in-place/facts.ts'
import { cordonedText } from './cordon.ts'
import { targetOf } from './decide.ts'
import { type Goal, isIn } from './goal.ts'
import { cordoned, isListed, mostLines, nodeRows, whatIsBroken, whereThePodsAre } from './in-words.ts'
import type { Outlook, RunOnWorld } from './look.ts'
import { hasSwitched, isHealthy, isReady, isServer, type Observed, unknownNodes } from './observed.ts'
import { areText, problemOf } from './problems.ts'
import type { Try } from './tries.ts'

/** After the last action, a node gets this long to become Ready. */
const settleMs = 60_000

/** An agent has no flags of its own to look at. */
function staleServers(goal: Goal, observed: Observed, tries: readonly Try[]): string[] {
  const restarts = goal.steps.filter(isIn('restarts')).map(({ stepId }) => stepId)
  const isRestarted = (name: string) => tries.some((one) => one.target === name && restarts.includes(one.stepId))
  const agents = observed.nodes.filter(
    (node) => !isServer(node) && isHealthy(node) && !runsFlannel(node) && isRestarted(node.name),
  )
  const servers = observed.servers.filter(
    (name) => !observed.nodes.some((node) => node.name === name && runsFlannel(node)),
  )
  if (agents.length === 0 || servers.length === 0) return []
  return [
    `${firstFew(agents.map(({ name }) => name))} restarted without flannel. An agent takes its flags from any server, and ${firstFew(servers)} still has flannel switched off. If you can't reach that server over SSH, stop K3s there from its console, or power it off`,
  ]
}

/** Ends in the word before the command. */
function beforeRepeating(observed: Observed): string {
  const silent = [...observed.silent.keys()]
  const names = firstFew(silent)
  if (silent.length === 0) return 'When that is repaired, run'
  // Without the API, no node can be deleted.
  if (observed.kube === null) return `Bring back ${names}, or see docs/recovery.md#the-api-is-down. Then run`
  if (silent.some((name) => !isListed(observed, name))) return 'Take the deleted node out of the inventory. Then run'
  if (silent.every((name) => isReady(observed, name)))
    return `Repair SSH on ${names}, or see docs/recovery.md#a-node-that-does-not-answer. Then run`
  return `If ${areText(silent)} gone for good, see ${goneForGoodPage}. Otherwise bring back ${names}, and run`
}

/** A request that got no answer, although the API has just been read. */
const whyFailed = ({ kube }: Observed, error: unknown): string =>
  kube !== null && error instanceof KubeUnreachableError
    ? 'the API answers reads, but not writes. An admission webhook may hang'
    : messageOf(error)

/** What a command's rollback has done, and what else it could do. */
export interface Course {
  beganMs: number
  tries: readonly Try[]
  /** One sentence for each cordon that it has set or lifted, and for each pod that it has deleted. */
  changes: readonly string[]
  /** The command that leads to flannel, if the goal keeps the pods on Cilium. */
  toFlannel: string | undefined
}

export function ending(
  { world, facts }: RunOnWorld,
  goal: Goal,
  { observed, work }: Outlook,
  { beganMs, tries, changes: made, toFlannel }: Course,
): Decision {
  const names = world.inventory.nodes.map(({ name }) => name)
  const nodes = nodeRows(names, { observed, work })
  const earlier = cordoned(observed).filter((name) => !made.includes(cordonedText(name)))
  const changes = [
    ...made,
    ...earlier.map((name) => `${name} stays cordoned until it is back on flannel`),
    ...observed.nodes.flatMap(({ name, handover }) => openedText(name, handover)),
  ]
  const passing = observed.nodes.filter((node) => problemOf(observed, node)?.mayPass).map(({ name }) => name)
  const isOnlyClosed = observed.nodes.every(
    (node) => problemOf(observed, node)?.startsPods ?? !passing.includes(node.name),
  )
  // A keeper that this command has only renewed opens its pods too.
  const lastMs = tries.at(-1)?.endMs ?? (isOnlyClosed ? beganMs : 0)
  if (passing.length > 0 && observed.nowMs - lastMs < observed.pace * settleMs)
    return { kind: 'wait', text: `${firstFew(passing)} to ${isOnlyClosed ? 'open new pods' : 'start pods'}` }

  const unlisted = Object.keys(facts.nodes).filter(
    (name) => !names.includes(name) && !observed.givenUp.includes(name) && observed.kube && isListed(observed, name),
  )
  const broken = [
    ...whatIsBroken({ observed, work }),
    ...unlisted.map((name) => `${name} is a node of the cluster, but not of the inventory`),
    ...unknownNodes(observed)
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
      const isShown = error && !(step.place === 'traffic' && broken.length > 0)
      return isShown ? { title: part.title, step, target: targetOf(task), error } : []
    }),
  )
  const failed = [...Map.groupBy(failures, ({ title }) => title)].slice(0, mostLines).map(([title, alike]) => {
    const where = [...new Set(alike.flatMap(({ target }) => (target === CLUSTER ? [] : target)))]
    return `The rollback could not ${title}${where.length > 0 ? ` (${firstFew(where)})` : ''}: ${whyFailed(observed, alike[0]?.error)}`
  })
  const staysOnCilium = goal.isFlannel && observed.nodes.length > 0 && !hasSwitched(observed)
  const standing = staysOnCilium
    ? `The ${observed.nodes.some(hasStrayPods) ? 'other ' : ''}pods stay on Cilium, which keeps running, because not every healthy node can get flannel now`
    : `${whereThePodsAre(observed)}, but the rollback is not finished`
  const reason = [...broken, ...staleServers(goal, observed, tries), ...failed, standing]
    .map((line) => `${line.replace(/\.$/, '')}.`)
    .join('\n')
  // The pods may not stay where they are, or they have lost traffic.
  const isFailure = failures.some(({ step, error }) => isIn('switch', 'traffic')(step) && error instanceof FailedError)
  const instead = !goal.isFlannel && toFlannel && { instead: `To go back to flannel instead, run: ${toFlannel}` }
  return { kind: 'end', nodes, changes, left: { reason, next: beforeRepeating(observed), isFailure, ...instead } }
}
