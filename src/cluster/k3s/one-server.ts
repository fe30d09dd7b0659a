/** An agent gets flannel from a server. If the last server stops in a rollback, going on would leave healthy nodes on two networks. */

import { mustWrite } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import type { TaskContext } from '../../engine/model.ts'
import { StoppedError } from '../../engine/operator.ts'
import { HopelessError, waitFor } from '../steps/wait-for.ts'
import type { World } from '../steps/world.ts'
import { isActive } from './unit.ts'

export const isServer = ({ inventory }: World, node: string): boolean =>
  inventory.nodes.some(({ name, role }) => name === node && role === 'server')

const nothing = (error: unknown): never[] | Promise<never> =>
  error instanceof FailedError ? [] : Promise.reject(error)

/** @returns whether no server ran K3s. One does by now */
export async function startIfNoneRuns(world: World, task: TaskContext): Promise<boolean> {
  const names = world.inventory.nodes.flatMap(({ name, role }) =>
    role === 'server' && !task.down?.includes(name) ? name : [],
  )
  const look = async () => {
    const { nodes } = await world.look(['unit'], names)
    return names.flatMap((name) => nodes[name] ?? [])
  }
  // A server that does not answer may well run.
  const servers = await look().catch(nothing)
  if (servers.length === 0 || servers.some(({ unit }) => isActive(unit))) return false
  const where = names.join(', ')
  await task.note(`started K3s ${where}`, `no server runs K3s: starting it on ${where}`)
  // Not `restart`: each task of a wave comes here. A start that is refused shows in the wait.
  for (const { name, unit } of servers)
    await mustWrite(world.nodes.get(name), ['systemctl', 'start', '--no-block', unit.name], 30_000).catch(nothing)
  const problem = async () => ((await look()).some(({ unit }) => isActive(unit)) ? null : 'it has not started')
  await waitFor(world, task, `K3s on ${where}`, problem).catch((error: unknown) => {
    if (!(error instanceof HopelessError)) throw error
    throw new StoppedError(`K3s has not started on ${where}, and no node can go back to flannel without a server`, {
      next: `Read there: journalctl -u ${servers[0]?.unit.name}. When it runs`,
    })
  })
  return true
}

/**
 * If the work fails while no server runs K3s, starts one and tries again.
 * @throws StoppedError if none starts
 */
export async function withOneServer(world: World, task: TaskContext, work: () => Promise<void>): Promise<void> {
  await work().catch(async (error: unknown) => {
    if (!(error instanceof HopelessError && (await startIfNoneRuns(world, task)))) throw error
    await work()
  })
}
