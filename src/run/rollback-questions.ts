/** The harm that a rollback can't avoid on a broken cluster. It asks before each, and its preview warns of them. Pure. */
import { belowQuorum } from '../cluster/datastore/quorum.ts'
import type { Work } from '../cluster/rollback/decide.ts'
import { isRestart, isValues, type Task } from '../cluster/rollback/order.ts'
import type { Round } from '../cluster/rollback/round.ts'
import { etcdIn, hasSwitched, isHealthy, isServer } from '../cluster/rollback/sight.ts'
import { firstFew } from '../cluster/steps/finding.ts'

/** P4. With one server, the preview says that the API will be down. */
function lostQuorum(round: Round, { step, node }: Task): string | null {
  const isVoter = node !== undefined && isServer(node) && isHealthy(node)
  const etcd = isRestart(step) && isVoter ? etcdIn(round) : null
  if (etcd === null || etcd.size === 1 || etcd.spare !== 0) return null
  const missing = [
    ...round.servers.filter((name) => !round.nodes.some((one) => one.name === name && isHealthy(one))),
    ...(etcd.unreached > 0 ? etcd.strays.map(({ name, address }) => `etcd's member ${name || address}`) : []),
  ]
  const each = missing.length > 0 ? `Without ${firstFew(missing)}, each` : 'Each'
  return `${each} ${belowQuorum.says}. The API will be down for about a minute each time. Pods keep running.`
}

/** In the trial, a node that is left behind switches back by itself. */
function nodesLeftBehind(round: Round, { step }: Task): string | null {
  const { nodes, silent, servers } = round
  const isInTrial = nodes.some(({ handover }) => handover && !handover.committed && !handover.uncommitted)
  const unhealthy = nodes.filter((node) => !isHealthy(node) && !node.handover?.uncommitted).map(({ name }) => name)
  const sick = [...silent.keys(), ...unhealthy]
  if (step.stepId !== 'switch' || sick.length === 0 || isInTrial || hasSwitched(round)) return null
  const [verb, its] = sick.length === 1 ? ['recovers', 'its'] : ['recover', 'their']
  const agents = servers.some((name) => silent.has(name))
    ? ' Until then, an agent that restarts K3s can lose flannel, because it takes its flags from any server.'
    : ''
  return `Unless ${firstFew(sick)} ${verb} first, ${its} pods stay on Cilium, and reach no other node until you repeat the rollback.${agents}`
}

function skippedStages({ goal, stuck }: Round, { step }: Task): string | null {
  const isSkipped = goal.steps.some((one) => isValues(one) && stuck.has(one.stepId))
  if (!isSkipped || !(step.stepId === 'keeper-gone' || step.operation === 'k3s.flags')) return null
  const cost = goal.isFlannel
    ? 'open connections from outside the cluster end at the switch to flannel'
    : "it restores only K3s' flags, and with them kube-proxy"
  return `Cilium can't be given its former values now. If the rollback continues, ${cost}.`
}

export const questionsAbout = ({ round }: Work, tasks: readonly Task[]): string[] =>
  tasks.flatMap((task) => [lostQuorum, nodesLeftBehind, skippedStages].flatMap((ask) => ask(round, task) ?? []))
