/** The harm that a rollback can't avoid on a broken cluster. It asks before each, and its preview warns of them. Pure. */

import { belowQuorum, deadMember } from '../../cluster/datastore/quorum.ts'
import type { Question } from '../../engine/rounds-model.ts'
import { howToAccept, isAccepted } from '../../model/facts/accepted.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { firstFew, namesOf } from '../../model/steps/finding.ts'
import type { Work } from './decide.ts'
import { isIn, isOwn, isRestart, type Placed } from './goal.ts'
import {
  canGetFlannel,
  deadMembers,
  etcdIn,
  hasSwitched,
  isHealthy,
  isReady,
  isServer,
  whyNotRestarted,
} from './observed.ts'
import { isPast, type Round, type Task } from './round.ts'

/** P4. With one server, the preview says that the API will be down. */
function lostQuorum(round: Round, { step, node }: Task): string | null {
  const isVoter = node !== undefined && isServer(node) && isHealthy(node)
  const etcd = isRestart(step) && isVoter ? etcdIn(round) : null
  if (etcd === null || etcd.size === 1 || etcd.spare !== 0) return null
  const dead = deadMembers(round)
  const missing = [
    ...round.servers.filter((name) => !round.nodes.some((one) => one.name === name && isHealthy(one))),
    ...dead.map(({ name, address }) => `etcd's dead member ${name || address}`),
  ]
  const each = missing.length > 0 ? `Without ${firstFew(missing)}, each` : 'Each'
  const remedy = dead.length > 0 ? ` To remove that member first, see ${deadMember.page}` : ''
  return `${each} ${belowQuorum.says}. The API will be down for about a minute each time. Pods keep running.${remedy}`
}

/** The nodes that answer, and that the switch would not wait for. */
const leftBehind = (round: Round): NodeFacts[] =>
  round.nodes.filter((node) => !canGetFlannel(round, node) && !node.handover?.uncommitted)

/** In the trial, a node that is left behind switches back by itself. */
function nodesLeftBehind(round: Round, { step }: Task): string | null {
  const { nodes, silent, servers } = round
  const isInTrial = nodes.some(({ handover }) => handover && !handover.committed && !handover.uncommitted)
  const sick = [...silent.keys(), ...leftBehind(round).map(({ name }) => name)]
  if (step.place !== 'switch' || sick.length === 0 || isInTrial || hasSwitched(round)) return null
  const [verb, its] = sick.length === 1 ? ['recovers', 'its'] : ['recover', 'their']
  const agents = servers.some((name) => silent.has(name))
    ? ' Until then, an agent that restarts K3s can lose flannel, because it takes its flags from any server. In the rollback, that keeps all pods on Cilium.'
    : ''
  return `Unless ${firstFew(sick)} ${verb} first, ${its} pods stay on Cilium, and reach no other node until you repeat the rollback.${agents}`
}

const changesK3s = (step: Placed): boolean => isIn('keeper', 'flags', 'servicelb')(step) && !isRestart(step)

function skippedStages(round: Round, { step }: Task): string | null {
  return !round.goal.isFlannel && changesK3s(step) && !isPast(round, 'stages')
    ? "Cilium can't be given its former values now. If the rollback continues, it restores only K3s' flags, and with them kube-proxy."
    : null
}

function skippedOwnStep({ goal, stuck }: Round, { step }: Task): string | null {
  const own = changesK3s(step) ? goal.steps.find((one) => stuck.has(one) && isOwn(one, goal)) : undefined
  return own
    ? `Your step "${own.title}" can't be undone now. If the rollback continues, K3s restarts without that undo.`
    : null
}

const questions = [lostQuorum, nodesLeftBehind, skippedStages, skippedOwnStep]

/** Kubernetes counts a node that has lost its power as Ready for 50 s. */
const notReadyWithinMs = 60_000

type Avoidable = { names: string[]; repair: string } & Pick<Question, 'mayPass'>

/** The harms that a repair would avoid, so that `--yes` does not accept them. */
function avoidable(round: Round, task: Task, text: string): Avoidable | null {
  if (text === lostQuorum(round, task))
    return { names: ['quorum-lost-in-rollback'], repair: "If you can, bring back etcd's missing members first" }
  if (text !== nodesLeftBehind(round, task)) return null
  // Their pods work, and Services would go on sending them clients.
  const silent = [...round.silent.keys()].filter((name) => isReady(round, name))
  const working = leftBehind(round).filter((node) => isHealthy(node) && isReady(round, node.name))
  const notRestarted = [...round.noRestart].filter(([name]) => working.some((node) => node.name === name))
  const repairs = [
    ...(silent.length > 0 ? [`Kubernetes counts ${firstFew(silent)} as Ready, so repair SSH there first`] : []),
    ...notRestarted.slice(0, 1).map(whyNotRestarted),
  ]
  const what = `${firstFew(silent)} to answer, or Kubernetes to notice that it is down`
  return {
    names: namesOf('node-left-behind', [...silent, ...working.map(({ name }) => name)]),
    repair: repairs.join('. '),
    ...(working.length === 0 && { mayPass: { what, withinMs: round.pace * notReadyWithinMs } }),
  }
}

/**
 * undefined: the operator has agreed to all that this work does.
 * @param accepted the names in the inventory
 */
export function openQuestion(work: Work, agreed: readonly string[], accepted: readonly string[]): Question | undefined {
  const text = questionsAbout(work, work.ready).find((one) => !agreed.includes(one))
  if (text === undefined) return undefined
  const [harm] = work.ready.flatMap((task) => avoidable(work.round, task, text) ?? [])
  const missing = harm?.names.filter((name) => !isAccepted(name, accepted)) ?? []
  if (harm === undefined || missing.length === 0) return { text }
  const { repair, mayPass } = harm
  return {
    text,
    toAccept: `${repair}. Otherwise leave out --yes, or ${howToAccept(missing)}`,
    ...(mayPass && { mayPass }),
  }
}

export const questionsAbout = ({ round }: Work, tasks: readonly Task[]): string[] =>
  tasks.flatMap((task) => questions.flatMap((ask) => ask(round, task) ?? []))
