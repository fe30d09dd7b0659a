/**
 * Before it serves others, etcd compares its data with them. Servers that start at the same moment can wait 15 s for each other, more
 * than once. So each starts when etcd on the one before runs. That takes two seconds, and no leader.
 */

import { nullIfFailed } from '../../base/errors.ts'
import type { TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import type { World } from '../../model/steps/world.ts'
import { hasEtcd } from './kind.ts'

/*
 * Three servers that started together were ready after 19 to 46 s in seven runs, and in turn after 19 to 25 s in five.
 * Source: etcd server/etcdserver/corrupt.go; k3s#2316, #4752.
 */

/** Then a server starts all the same: as late as if it had waited for the others itself. */
const longestMs = 20_000

/**
 * The server that starts before this one. null: it is the first, or an agent, or there is no etcd. Servers that name no other in `server:` come last: while
 * they start, the others would wait 10 s for their answer.
 */
export function startsAfter({ nodes }: Facts, target: string): string | null {
  if (!hasEtcd({ nodes })) return null
  const servers = Object.values(nodes).filter(({ unit }) => unit.role === 'server')
  const named = (hasJoined: boolean) =>
    servers.filter(({ k3s }) => (k3s.flags.server !== undefined) === hasJoined).map(({ name }) => name)
  const order = [...named(true), ...named(false)]
  return order[order.indexOf(target) - 1] ?? null
}

/** Resolves when etcd runs on these servers, or after `longestMs`. */
export async function etcdRuns(world: World, servers: readonly string[], task: TaskContext): Promise<void> {
  const untilMs = world.clock.nowMs() + longestMs
  while (!(await isRunning(world, servers)) && world.clock.nowMs() < untilMs) {
    task.say(`waiting for etcd on ${servers.join(', ')}, so that these servers do not block each other when they start`)
    await world.clock.sleep(200, task.signal)
  }
}

async function isRunning(world: World, servers: readonly string[]): Promise<boolean> {
  const facts = await world.look(['etcd-health'], servers).catch(nullIfFailed)
  return facts !== null && servers.every((name) => typeof facts.nodes[name]?.etcd?.hasLeader === 'boolean')
}

/** Servers with etcd whose K3s is starting now. Those that do not answer are not among them. */
export async function startingServers(world: World): Promise<string[]> {
  const facts = await world.look(['unit']).catch(nullIfFailed)
  return Object.values(facts?.nodes ?? {}).flatMap(({ name, unit, etcd }) =>
    etcd?.initialized && unit.activeState === 'activating' ? [name] : [],
  )
}
