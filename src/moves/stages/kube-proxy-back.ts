/** A node that has joined without kube-proxy gets it only when its K3s starts again. No step of the plan has that node. */
import { FailedError, MigrateError } from '../../base/errors.ts'
import { purgeOf } from '../../changes/cleanup/purge.ts'
import { noEditPending } from '../../cluster/k3s/pending-flags.ts'
import { restartFamilies, restartHarm } from '../../cluster/k3s/restart-harm.ts'
import { type TaskContext, toDo } from '../../engine/model.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { keepServices, releaseServices } from '../gentle-restart/services-kept.ts'
import { restart } from '../k3s-restart/stop-start-restart.ts'
import { addedAgents, joinedNodes, withoutKubeProxyText } from './joined.ts'

/** For a task that has no patience of its own. */
const patienceMs = 120_000

const hasKubeProxy = (node: NodeFacts): boolean => purgeOf(node, 'kube-proxy') !== null

async function restartWithKubeProxy(world: World, name: string, kube: Facts['kube'], task: TaskContext): Promise<void> {
  const node = await world.lookAtAdded([...restartFamilies, 'network', 'netfilter'], name)
  if (hasKubeProxy(node)) return
  // No check before the rollback has read this node.
  const harm = restartHarm(node, kube, world.inventory, [noEditPending])
  if (harm) throw new FailedError(`${harm.detail}. To repair that, ${harm.fix}`)
  await keepServices(world, name, task)
  const problem = async () =>
    hasKubeProxy(await world.lookAtAdded(['netfilter'], name)) ? null : 'it has no rules yet'
  await releaseServices(world, name, task, async () => {
    await restart(world, name, node.unit.name)
    await waitFor(world, { patienceMs, ...task }, `kube-proxy on ${name}`, problem)
  })
}

/** Call it when the servers have kube-proxy again, and Cilium's agents still serve Services. No such node stops the rollback. */
export async function giveKubeProxyToJoined(world: World, kube: Facts['kube'], task: TaskContext): Promise<void> {
  for (const name of joinedNodes(world.inventory, kube)) {
    const leave = (why = '') => task.note(`${toDo}kube-proxy of ${name}`, `${withoutKubeProxyText(name)}${why}`)
    if (!addedAgents(world.inventory).includes(name)) await leave()
    else
      await restartWithKubeProxy(world, name, kube, task).catch((error: unknown) =>
        error instanceof MigrateError
          ? leave(`. The rollback could not do that: ${error.message}`)
          : Promise.reject(error),
      )
  }
}
