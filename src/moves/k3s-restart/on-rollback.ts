/** K3s' restart with its former flags. */
import { FailedError, messageOf } from '../../base/errors.ts'
import { runsFlannel } from '../../cluster/k3s/facts.ts'
import { isActive } from '../../cluster/k3s/unit.ts'
import { CLUSTER, type TaskContext } from '../../engine/model.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { onRollback } from '../../model/steps/on-rollback.ts'
import { HopelessError, waitFor } from '../../model/steps/wait-for.ts'
import { readNode, type World } from '../../model/steps/world.ts'
import { keepServices, releaseServices } from '../gentle-restart/services-kept.ts'
import { finishRestart, type RestartChange, restart, restartAlone, restartProblem } from './stop-start-restart.ts'

const lookAt = (world: World, target: string) => readNode(world, ['unit', 'cni-dirs', 'etcd-health'], target)

/** The round has judged etcd, and the next round judges the result. So this waits only while this node is coming back. */
async function restartInRound(world: World, node: NodeFacts, change: RestartChange, task: TaskContext): Promise<void> {
  const { name, unit, etcd } = node
  const works = isActive(unit) && (!etcd?.initialized || etcd.hasLeader)
  const hasApi = !task.down?.includes(CLUSTER)
  if (works && hasApi) await keepServices(world, name, task)
  if (isActive(unit) && unit.role === 'server') await task.recheck?.(name)
  await restart(world, name, unit.name)
  if (!works) return
  const problem = restartProblem(world, name, change, task, [])
  const untilBack = async () => {
    const now = await lookAt(world, name).catch((error: unknown) => {
      throw error instanceof FailedError ? new HopelessError(messageOf(error), error.context) : error
    })
    const isNew = now.unit.mainPid !== change.mainPid
    if (isNew && now.unit.subState.startsWith('auto-restart')) throw new HopelessError(`${unit.name} has ended again`)
    return isNew && isActive(now.unit) && (!hasApi || runsFlannel(now) !== change.flannel) ? null : await problem()
  }
  await releaseServices(world, name, task, () => waitFor(world, task, `${unit.name} on ${name}`, untilBack))
}

/**
 * Its step comes before the flags are changed, so a rollback restarts K3s when the former flags are back.
 * @param isOfFlannel the run has switched flannel off, together with all else that it changed. So a K3s with flannel has none of it
 */
export const k3sRestartedOnRollback = (isOfFlannel: boolean) =>
  onRollback({
    name: 'k3s.restart-way-back',
    reads: ['unit', 'k3s'],
    note: (facts, target) => {
      const node = facts.nodes[target]
      return { flannel: node !== undefined && runsFlannel(node) }
    },
    how: 'restart K3s with its former flags, once the datastore is healthy; then wait until the cluster is healthy',
    async run(world, target, { flannel }, task) {
      const node = await lookAt(world, target)
      const change = { unit: node.unit.name, mainPid: node.unit.mainPid, flannel }
      if (task.recheck !== undefined) return await restartInRound(world, node, change, task)
      if (isOfFlannel && isActive(node.unit) && runsFlannel(node) === flannel) return
      await restartAlone(world, target, change, task)
      await finishRestart(world, target, change, task)
    },
  })
