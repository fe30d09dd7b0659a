/** K3s' restart with its former flags. A node whose K3s is down is started first, and delays no other. */
import { MigrateError } from '../../base/errors.ts'
import type { TaskContext, Waves } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../facts/facts.ts'
import { runsFlannel } from '../k3s/facts.ts'
import { awaitOneServer, isServer, withOneServer } from '../k3s/one-server.ts'
import { isActive, isComing } from '../k3s/unit.ts'
import { onRollback } from '../steps/on-rollback.ts'
import { HopelessError, waitFor } from '../steps/wait-for.ts'
import type { World } from '../steps/world.ts'
import { finishRestart, restart, restartAlone } from './stop-start-restart.ts'

const lookAt = async (world: World, target: string): Promise<NodeFacts | undefined> =>
  (await world.look(['unit', 'cni-dirs'], [target])).nodes[target]

/** An agent is not waited for: a later step finds out whether it has come. */
async function start(world: World, { name, unit }: NodeFacts, task: TaskContext): Promise<void> {
  await restart(world, name, unit.name)
  await task.note(`started K3s ${name}`, `${unit.name} was not running on ${name}, and was told to start`)
  if (unit.role === 'agent') return
  await waitFor(world, task, `${unit.name} on ${name}`, async () => {
    const now = (await lookAt(world, name))?.unit ?? unit
    if (isComing(now)) return isActive(now) ? null : `it is ${now.activeState} (${now.subState})`
    throw new HopelessError(`${unit.name} does not start on ${name}. Read there: journalctl -u ${unit.name}`)
  })
}

async function restartAsBefore(
  world: World,
  target: string,
  { flannel, isOfFlannel }: { flannel: boolean; isOfFlannel: boolean },
  task: TaskContext,
): Promise<void> {
  const node = await lookAt(world, target)
  const isBack = (now?: NodeFacts) => now !== undefined && isActive(now.unit) && runsFlannel(now) === flannel
  const canGoOn = task.patienceMs !== undefined
  // The rollback went on without this node, which has since started with all that the others got back.
  const isFurtherBack = canGoOn && !flannel && node !== undefined && isActive(node.unit) && runsFlannel(node)
  if ((isOfFlannel && isBack(node)) || isFurtherBack) return
  const change = { unit: node?.unit.name ?? 'k3s', mainPid: node?.unit.mainPid ?? 0, flannel }
  if (node === undefined || isActive(node.unit) || !canGoOn) await restartAlone(world, target, change, task)
  else {
    await start(world, node, task)
    if (node.unit.role === 'agent') return
  }
  try {
    await finishRestart(world, target, change, task)
  } catch (error) {
    // What else is wrong with a node that has its flags back is no reason to keep its pods on Cilium.
    const now = error instanceof HopelessError && canGoOn ? await lookAt(world, target) : undefined
    if (!isBack(now) || now?.unit.mainPid === change.mainPid) throw error
    await task.note(
      `unhealthy ${target}`,
      `${target} has its former flags, but the rollback ${(error as Error).message}`,
    )
  }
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
      const work = () => restartAsBefore(world, target, { flannel, isOfFlannel }, task)
      const needsServer = isOfFlannel && task.patienceMs !== undefined && !isServer(world, target)
      if (needsServer) await awaitOneServer(world, target, task)
      await (needsServer ? withOneServer(world, target, task, work) : work())
    },
  })

/** The API calls a node Ready for 40 s after its K3s has stopped. A restart of another server would then wait for etcd in vain. */
export const stoppedServersFirst = (waves: Waves<Facts, World>): Waves<Facts, World> => ({
  ...waves,
  async next(world, progress, task) {
    const runs = (name: string) =>
      lookAt(world, name).then(
        (node) => node !== undefined && isActive(node.unit),
        (error: unknown) => (error instanceof MigrateError ? false : Promise.reject(error)),
      )
    const running = progress.left.length > 1 ? await Promise.all(progress.left.map(runs)) : []
    const stopped = progress.left.filter((_name, at) => running[at] === false)
    return stopped.length > 0 ? stopped : await waves.next(world, progress, task)
  },
})
