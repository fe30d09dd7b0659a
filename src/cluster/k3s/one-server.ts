/** An agent gets flannel from a server. If a rollback loses the last server, going on would leave healthy nodes on two networks. */

import { mustWrite } from '../../access/ssh/run.ts'
import { FailedError } from '../../base/errors.ts'
import type { TaskContext } from '../../engine/model.ts'
import { StoppedError } from '../../engine/operator.ts'
import type { NodeFacts } from '../facts/facts.ts'
import { HopelessError, waitFor } from '../steps/wait-for.ts'
import type { World } from '../steps/world.ts'
import { isActive } from './unit.ts'

const serversOf = ({ inventory }: World): string[] =>
  inventory.nodes.flatMap(({ name, role }) => (role === 'server' ? name : []))

export const isServer = (world: World, node: string): boolean => serversOf(world).includes(node)

const nothing = (error: unknown): never[] | Promise<never> =>
  error instanceof FailedError ? [] : Promise.reject(error)

async function thoseThatAnswer(world: World, names: readonly string[]): Promise<NodeFacts[]> {
  const ask = (name: string) => world.look(['unit'], [name]).then(({ nodes }) => nodes[name] ?? [], nothing)
  return (await Promise.all(names.map(ask))).flat()
}

function noServer(world: World, target: string, stopped: readonly NodeFacts[]): StoppedError {
  const names = stopped.map(({ name }) => name)
  const missing = serversOf(world).filter((name) => !names.includes(name))
  const quorum =
    missing.length >= names.length ? `etcd needs most of the servers: bring back ${missing.join(', ')}` : null
  const [why, next] = stopped[0]
    ? [
        `K3s has not started on ${names.join(', ')}`,
        `${quorum ?? `Read there: journalctl -u ${stopped[0].unit.name}`}. When K3s runs`,
      ]
    : [`there is no answer from ${missing.join(', ')}`, 'When a server is back']
  return new StoppedError(`${why}, and ${target} can't go back to flannel until a server runs K3s`, { next })
}

/**
 * If no server is seen to run K3s, starts it on those that answer, and waits for one.
 * @returns whether it has waited
 * @throws StoppedError if none comes
 */
export async function awaitOneServer(world: World, target: string, task: TaskContext): Promise<boolean> {
  const healthy = serversOf(world).filter((name) => !task.down?.includes(name))
  const names = healthy.length > 0 ? healthy : serversOf(world)
  let servers = await thoseThatAnswer(world, names)
  const oneRuns = () => servers.some(({ unit }) => isActive(unit))
  // A server that is down is left behind like any node, unless an agent still needs it.
  if (oneRuns() || (servers.length === 0 && isServer(world, target))) return false
  for (const { name, unit } of servers) {
    await task.note(`started K3s ${name}`, `no server runs K3s: starting it on ${name}`)
    // Not `restart`: each task of a wave comes here. A start that is refused shows in the wait.
    await mustWrite(world.nodes.get(name), ['systemctl', 'start', '--no-block', unit.name], 30_000).catch(nothing)
  }
  await waitFor(world, task, `K3s on ${names.join(', ')}`, async () => {
    servers = await thoseThatAnswer(world, names)
    if (servers.length === 0) return 'no answer over SSH'
    return oneRuns() ? null : 'it has not started'
  }).catch((error: unknown) => {
    if (!(error instanceof HopelessError)) throw error
    throw noServer(world, target, servers)
  })
  return true
}

/**
 * If the work fails while no server runs K3s, waits for one and tries again.
 * @throws StoppedError if none comes
 */
export async function withOneServer(
  world: World,
  target: string,
  task: TaskContext,
  work: () => Promise<void>,
): Promise<void> {
  await work().catch(async (error: unknown) => {
    if (!(error instanceof HopelessError && (await awaitOneServer(world, target, task)))) throw error
    await work()
  })
}
