import { z } from 'zod'
import { readHeartbeatMs } from '../../access/kube/read.ts'
import { mustWrite } from '../../access/ssh/run.ts'
import { forwardJump } from '../../changes/cleanup/owners.ts'
import { purge } from '../../changes/cleanup/purge.ts'
import { datastoreProblem, hasLease, hasQuorum } from '../../cluster/datastore/health.ts'
import { etcdRuns, startingServers, startsAfter } from '../../cluster/datastore/start-order.ts'
import { clusterProblem, leaseRenewedMs } from '../../cluster/k3s/cluster-health.ts'
import { runsFlannel, withFlannel } from '../../cluster/k3s/facts.ts'
import { flagsInForce } from '../../cluster/k3s/flag-checks.ts'
import { isActive, isStopped, withUnitState } from '../../cluster/k3s/unit.ts'
import type { Operation, TaskContext } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { k3sUnitSchema } from '../../model/facts/names.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import { together } from '../../model/steps/shared-reads.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { keepServices, losesBackends, releaseServices } from '../gentle-restart/services-kept.ts'
import { untilJobsEnd } from './between-jobs.ts'

/*
 * After a restart, a Node's Ready and the old process's leases still look fresh. Timed on one server, in s: 11 the API
 * answers, 17 the first heartbeat, 19 CoreDNS is not ready for a moment, 27 the second heartbeat, 30 the controller
 * manager updates Services. Meanwhile a node keeps its rules for Services, also a refusal. So the next node restarts
 * only after a new heartbeat and a renewal by the controller manager. Port 6443 and /ping answer even without quorum:
 * only /readyz counts.
 */

async function stop(world: World, target: string, unit: string, task: TaskContext): Promise<void> {
  await mustWrite(world.nodes.get(target), ['systemctl', 'stop', unit], task.remainingMs())
}

async function waitForStop(world: World, target: string, name: string, task: TaskContext): Promise<void> {
  await waitFor(world, task, `${name} to stop`, async () => {
    const unit = (await world.look(['unit'], [target])).nodes[target]?.unit
    if (!unit) return `${target} does not answer`
    return isStopped(unit) ? null : `it is ${unit.activeState} (process ${unit.mainPid})`
  })
}

/**
 * Restarts K3s, or starts it where it is stopped. It does not wait: after a full stop a server is ready only when a
 * second one is up, so a blocking start of the first would never end.
 */
export async function restart(world: World, target: string, unit: string): Promise<void> {
  await mustWrite(world.nodes.get(target), ['systemctl', 'restart', '--no-block', unit], 30_000)
}

const flannelProblem = (node: NodeFacts, flannel: boolean): string | null =>
  runsFlannel(node) === flannel ? null : `it still runs ${flannel ? 'without' : 'with'} flannel`

interface UnitChange {
  unit: string
  role: 'server' | 'agent'
}

const unitUsed = z.object({ unit: k3sUnitSchema })

/**
 * Stops K3s. Pods, links and rules stay (KillMode=process). The unit is then `failed` rather than `inactive`, because
 * flannel ends K3s with an error.
 */
export const k3sStopped: Operation<Facts, World, undefined, UnitChange> = {
  name: 'k3s.stopped',
  reads: ['unit'],
  diff(facts, target) {
    const unit = facts.nodes[target]?.unit
    if (!unit || isStopped(unit)) return null
    return { unit: unit.name, role: unit.role }
  },
  predict: (facts, target) => withUnitState(facts, target, 'failed', 0),
  fingerprint: ({ unit }) => ({ unit }),
  render: ({ unit }) => ({
    summary: `systemctl stop ${unit}`,
    notes: ['pods keep running, and still talk to each other'],
  }),
  apply: (world, target, { unit }, task) => stop(world, target, unit, task),
  verify: (world, target, { unit }, task) => waitForStop(world, target, unit, task),
  undoUses: unitUsed,
  undo: {
    how: 'start K3s again, without waiting for it',
    // If K3s runs already, its node was rebooted meanwhile, and K3s may have read flags that were only half changed.
    // So it is restarted.
    async run(world, target, { unit, role }, task) {
      if (role === 'server') await etcdRuns(world, await startingServers(world), task)
      await restart(world, target, unit)
    },
  },
}

/** From then on, the wait for a start also says how far etcd is. */
const slowStartMs = 5_000

function startProblem(facts: Facts, target: string, withEtcd: boolean): string | null {
  const node = facts.nodes[target]
  if (!node) return `${target} does not answer`
  const { activeState, subState, result } = node.unit
  if (activeState === 'active') return null
  const leader = node.etcd?.hasLeader ? 'a leader' : 'no leader yet'
  const etcd = withEtcd && node.etcd && hasQuorum(facts) ? `, etcd has ${leader}` : ''
  return `it is ${activeState} (${subState}${result === 'success' ? '' : `, last result: ${result}`})${etcd}`
}

interface StartChange extends UnitChange {
  /** Whether K3s must run flannel. Absent in journals of an older version, which means no. */
  flannel?: boolean
  /** The server on which etcd must run before. */
  after?: string
}

/**
 * Starts K3s. On a node that was rebooted meanwhile K3s runs already, maybe with its former flags: then it is
 * restarted, so that it reads the new ones.
 */
export const k3sStarted: Operation<Facts, World, { flannel: boolean }, StartChange> = {
  name: 'k3s.started',
  reads: ['unit', 'cni-dirs'],
  diff(facts, target, { flannel }) {
    const node = facts.nodes[target]
    if (!node || (isActive(node.unit) && runsFlannel(node) === flannel)) return null
    const after = startsAfter(facts, target)
    return { unit: node.unit.name, role: node.unit.role, flannel, ...(after === null ? {} : { after }) }
  },
  predict: (facts, target, { flannel = false }) =>
    withFlannel(withUnitState(facts, target, 'active', 1), target, flannel),
  fingerprint: ({ unit }) => ({ unit }),
  render: ({ unit, after }) => ({
    summary: `systemctl restart --no-block ${unit}${after === undefined ? '' : `, when etcd on ${after} runs`}`,
  }),
  async apply(world, target, { unit, after }, task) {
    if (after !== undefined) await etcdRuns(world, [after], task)
    await restart(world, target, unit)
  },
  async verify(world, target, { unit, flannel = false }, task) {
    const beganMs = world.clock.nowMs()
    await waitFor(world, task, `${unit} to be active`, async () => {
      const isSlow = world.clock.nowMs() - beganMs >= slowStartMs
      return startProblem(await world.look(isSlow ? ['unit', 'etcd-health'] : ['unit'], [target]), target, isSlow)
    })
    // A wait of its own, with short pauses again: K3s configures containerd at about the same time.
    await waitFor(world, task, `${unit} to be active`, async () => {
      const facts = await world.look(['unit', 'cni-dirs'], [target])
      const node = facts.nodes[target]
      return startProblem(facts, target, false) ?? (node ? flannelProblem(node, flannel) : null)
    })
  },
  undoUses: unitUsed,
  undo: {
    how: 'stop K3s again',
    async run(world, target, { unit, role }, task) {
      if (role === 'server')
        await waitFor(world, task, 'the datastore to be healthy before K3s stops', () => brokenMember(world))
      await stop(world, target, unit, task)
      await waitForStop(world, target, unit, task)
    },
  },
}

/**
 * Its step comes before K3s is stopped, so a rollback does this last. It also starts servers that no step stopped: the
 * last one ends by itself when etcd has lost its quorum.
 */
export const clusterReadyOnRollback = onRollback({
  name: 'cluster.way-back',
  how: 'start K3s where it is still stopped; wait until the control plane and all nodes are healthy',
  async run(world, _target, _note, task) {
    const { nodes } = await world.look(['unit'])
    for (const { name, unit } of Object.values(nodes)) {
      if (!isStopped(unit)) continue
      await mustWrite(world.nodes.get(name), ['systemctl', 'start', '--no-block', unit.name], 30_000)
    }
    await waitFor(world, task, 'the cluster to be healthy', async () =>
      clusterProblem(await world.look(['unit', 'etcd', 'kube'])),
    )
  },
})

/**
 * Why a working control plane would not come back after a stop of all servers: a member of etcd is broken, and the others get on without
 * it. null: it would, or there is none to lose.
 */
async function brokenMember(world: World): Promise<string | null> {
  const facts = await world.look(['unit', 'etcd', 'kube'])
  const servers = Object.values(facts.nodes).filter(({ unit }) => unit.role === 'server')
  const isWorking = facts.kube.reachable && servers.every(({ unit }) => isActive(unit))
  const problem = isWorking ? datastoreProblem(facts) : null
  return (
    problem &&
    `${problem}. Repair that server. If that server is down only because of Cilium, stop K3s there, then repeat migrate rollback`
  )
}

export interface RestartChange {
  unit: string
  /** The process that runs now, and must have ended afterwards. */
  mainPid: number
  /** Whether K3s must run flannel afterwards. */
  flannel: boolean
  /** No other K3s stops soon after the last wave of its step. */
  isLast?: true
  /** kube-router ends with the old process. Its rules would refuse every new pod, so pods' packets pass them from then on. */
  leavesPoliciesToCilium?: true
}

/** Why the restarted K3s does not run with the wanted flags, or null. */
function flagProblem(facts: Facts, target: string, { flannel }: RestartChange): string | null {
  const node = facts.nodes[target]
  if (!node) return `${target} does not answer`
  const flags = flagsInForce(facts).find((finding) => finding.target === target && finding.level === 'blocks')
  return flannelProblem(node, flannel) ?? flags?.detail ?? null
}

/**
 * Restarts K3s of one node while the other servers run. It waits for all etcd members to vote before the restart, and for a
 * healthy control plane after it (P4). Running pods are not touched.
 */
export async function restartAlone(
  world: World,
  target: string,
  change: RestartChange,
  task: TaskContext,
): Promise<void> {
  await waitFor(world, task, 'the datastore to be healthy before the restart', async () =>
    datastoreProblem(only(await together(world, task).look(['etcd'], serversOf(world)), serversOf(world))),
  )
  // Without K3s, containerd is down already, and the API learns of no Job's end.
  if (change.mainPid !== 0) {
    await untilJobsEnd(world, [target], task, true)
    await task.checkRules?.()
  }
  await keepServices(world, target, task)
  await restart(world, target, change.unit)
}

export const finishRestart = (world: World, target: string, change: RestartChange, task: TaskContext): Promise<void> =>
  releaseServices(world, target, task, () =>
    waitFor(
      world,
      task,
      `${change.unit} on ${target}, and a healthy cluster`,
      restartProblem(world, target, change, task),
    ),
  )

const serversOf = ({ inventory }: World): string[] =>
  inventory.nodes.filter(({ role }) => role === 'server').map(({ name }) => name)

const only = (facts: Facts, names: readonly string[]): Facts => ({
  ...facts,
  nodes: Object.fromEntries(Object.entries(facts.nodes).filter(([name]) => names.includes(name))),
})

/**
 * The API, the servers and this node. Other agents are for the check between waves: one that is broken must not fail its whole
 * wave, nor bar the rollback that would repair it.
 */
async function withServers(world: World, target: string, servers: string[], task: TaskContext): Promise<Facts> {
  const own = (await world.look(['unit', 'etcd', 'k3s'], [target])).nodes[target]
  const facts = only(await together(world, task).look(['unit', 'etcd', 'kube'], servers), servers)
  return { ...facts, nodes: { ...facts.nodes, ...(own && { [target]: own }) } }
}

/**
 * Asked again and again after a restart, it says what is still missing. null: the node is back.
 * @param servers those that must be healthy too
 */
export function restartProblem(
  world: World,
  target: string,
  change: RestartChange,
  task: TaskContext,
  servers = serversOf(world),
): () => Promise<string | null> {
  const leases = newLeases(target, change.isLast === true && task.wave?.isLast !== false)
  let hasFrozenRules = change.leavesPoliciesToCilium === true
  return async () => {
    // The API and the node are busy starting, so they are asked only once the unit is active.
    const node = (await world.look(['unit'], [target])).nodes[target]
    if (!node) return `${target} does not answer`
    if (node.unit.mainPid === change.mainPid) return `the old process of ${change.unit} still runs`
    leases.oldProcessEnded(world.clock.nowMs() + node.host.clockOffsetMs)
    if (hasFrozenRules) await purge(world, target, forwardJump, task)
    hasFrozenRules = false
    if (!isActive(node.unit)) return `${change.unit} is ${node.unit.activeState} (${node.unit.subState})`
    // Its kubelet starts seconds later, and needs the CPU that reading everything takes.
    if (!leases.isNew(await readHeartbeatMs(world.kube, target))) return 'its kubelet has sent no heartbeat yet'
    const facts = await withServers(world, target, servers, task)
    const unreported = leases.problem(facts)
    return flagProblem(facts, target, change) ?? clusterProblem(facts) ?? unreported
  }
}

/**
 * When K3s is active, its leases still look fresh, but they are the old process's. Soon after its first heartbeat, the new kubelet
 * reports pods as not ready for a moment. A node whose K3s stops just then refuses their Services until it is back. So this waits for
 * the second heartbeat where a Service would notice, and for the controller that updates Services.
 */
function newLeases(target: string, isLast: boolean) {
  // The first renewal may be the old process's, and may have the time of another server.
  const [heartbeats, renewals] = [new Set<number>(), new Set<number>()]
  let sinceMs = Number.POSITIVE_INFINITY
  const isNew = (heartbeatMs?: number | null): heartbeatMs is number => (heartbeatMs ?? 0) > sinceMs
  return {
    isNew,
    /** @param nodeTimeMs by the node's clock */
    oldProcessEnded(nodeTimeMs: number): void {
      sinceMs = Math.min(sinceMs, nodeTimeMs)
    },
    problem(facts: Facts): string | null {
      const { kube } = facts
      const heartbeatMs = kube.nodes.find(({ name }) => name === target)?.heartbeatMs
      const renewMs = leaseRenewedMs(kube, 'kube-controller-manager')
      if (isNew(heartbeatMs)) heartbeats.add(heartbeatMs)
      if (renewMs) renewals.add(renewMs)
      const needed = !isLast && losesBackends(kube, target) ? 2 : 1
      if (heartbeats.size < needed) return `${heartbeats.size} of ${needed} heartbeats since the restart`
      return hasLease(facts, 'kube-controller-manager') && renewals.size < 2
        ? 'no server runs the controller manager yet'
        : null
    },
  }
}

/** Always a change, because on an agent nothing shows whether K3s was restarted since the flags changed. */
export const k3sRestarted: Operation<Facts, World, Omit<RestartChange, 'unit' | 'mainPid'>, RestartChange> = {
  name: 'k3s.restarted',
  reads: ['unit'],
  diff(facts, target, wanted) {
    const unit = facts.nodes[target]?.unit
    return unit ? { unit: unit.name, mainPid: unit.mainPid, ...wanted } : null
  },
  predict: (facts, target, { flannel }) => withFlannel(facts, target, flannel),
  fingerprint: ({ unit, flannel }) => ({ unit, flannel }),
  render: ({ unit, leavesPoliciesToCilium }) => ({
    summary: `systemctl restart ${unit}, once the datastore is healthy; then wait until the cluster is healthy`,
    notes: [
      'pods keep running, and still talk to each other',
      'the restart waits until no Job runs on the node',
      ...(leavesPoliciesToCilium ? ["delete the jump from FORWARD to kube-router's chains"] : []),
    ],
  }),
  apply: restartAlone,
  verify: finishRestart,
  undo: { notNeeded: 'an earlier step restarts K3s, once its former flags are back' },
}
