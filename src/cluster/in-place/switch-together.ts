/**
 * Switches all nodes at one moment. A node holds a switch only for as long as this machine renews it. After that it follows
 * the ConfigMap, which is the same for all. So nodes differ for little more than `holdMs`, whatever becomes of this machine.
 */
import { FailedError, MigrateError, messageOf } from '../../base/errors.ts'
import type { TaskContext } from '../../engine/model.ts'
import { HopelessError, waitFor } from '../steps/wait-for.ts'
import type { World } from '../steps/world.ts'
import { decide } from './decision.ts'
import type { Network } from './facts.ts'
import { tell } from './program.ts'

export const holdMs = 10_000
const renewEveryMs = 2_000
/** A node that takes longer to answer counts as lost. */
const answerMs = 5_000
/** For a node that has just failed: the others wait for it. */
const secondChanceMs = 1_000

type Switching = Pick<World, 'inventory' | 'nodes' | 'kube' | 'clock'>

/** Also limits the time for opening a connection, which a command's own limit leaves out. */
async function tellSoon(world: Switching, node: string, command: string[], withinMs = answerMs): Promise<string> {
  const over = new AbortController()
  const late = world.clock.sleep(withinMs, over.signal).then(() => {
    throw new FailedError(`${node} did not answer within ${Math.round(withinMs / 1000)} s`, { host: node })
  })
  try {
    return await Promise.race([tell(world, node, command, withinMs), late])
  } finally {
    over.abort()
  }
}

/** `offsetMs`: the node's uptime less this machine's time. The nodes' wall clocks need not agree. */
async function clockOf(world: Switching, node: string, network: Network, withinMs = answerMs) {
  const sentMs = world.clock.nowMs()
  const said = await tellSoon(world, node, ['clock', network], withinMs)
  if (!/^\d{1,13}$/.test(said)) throw new FailedError(`${node} did not tell its uptime`, { host: node })
  const nowMs = world.clock.nowMs()
  return { node, offsetMs: Number(said) - nowMs, tookMs: nowMs - sentMs }
}
type NodeClock = Awaited<ReturnType<typeof clockOf>>

/** Each promise resolves when its node has switched. */
function propose(world: Switching, clocks: readonly NodeClock[], network: Network) {
  // The order must reach the slowest node, and leave it time to hand its connections over.
  const leadMs = 250 + 2 * Math.max(0, ...clocks.map(({ tookMs }) => tookMs))
  const atMs = world.clock.nowMs() + leadMs
  return clocks.map(async ({ node, offsetMs }) => {
    const command = ['propose', network, String(Math.round(atMs + offsetMs)), String(holdMs)]
    return { node, tookMs: Number(await tellSoon(world, node, command, leadMs + answerMs)) }
  })
}

const renew = (world: Switching, node: string, network: Network): Promise<string> =>
  tellSoon(world, node, ['renew', network, String(holdMs)])

/** Calls `again` every few seconds until `work` ends. If it fails, `work` is given up. */
async function meanwhile(
  { clock }: Switching,
  task: TaskContext,
  again: () => Promise<unknown>,
  work: (task: TaskContext) => Promise<void>,
): Promise<void> {
  const over = new AbortController()
  const signal = AbortSignal.any([over.signal, task.signal])
  const repeat = async () => {
    for (;;) {
      await clock.sleep(renewEveryMs, signal)
      signal.throwIfAborted()
      await again()
    }
  }
  try {
    await Promise.race([work({ ...task, signal }), repeat()])
  } finally {
    over.abort()
  }
}

/** The servers that are left elect a leader within seconds, if they are enough. */
const quorumMs = 30_000

/** Writes the decision, and waits until these nodes have read it. */
async function confirm(world: Switching, nodes: readonly string[], network: Network, task: TaskContext) {
  const down = world.inventory.nodes.filter(({ name, role }) => role === 'server' && task.down?.includes(name))
  const untilMs = world.clock.nowMs() + quorumMs
  await waitFor(world, task, `the API to take the decision for ${network}`, async () => {
    await decide(world.kube, network).catch((error: unknown) => {
      if (!(error instanceof MigrateError) || down.length === 0 || world.clock.nowMs() < untilMs) throw error
      const names = down.map(({ name }) => name).join(', ')
      throw new HopelessError(
        `${error.message}. Too few servers are left without ${names}. When the API is back, every node follows its ConfigMap, which may still name Cilium`,
        { next: `Bring back ${names}` },
      )
    })
    return null
  })
  const problem = async () => {
    const known = await Promise.all(nodes.map((node) => tellSoon(world, node, ['ask'])))
    const behind = nodes.filter((_node, at) => known[at] !== network)
    return behind.length === 0 ? null : `not yet ${behind.join(', ')}`
  }
  await waitFor(world, task, 'every node to read the decision', problem, 250)
}

/**
 * @param prove throws if the cluster does not work on Cilium. Then nothing is confirmed
 * @throws when a node is lost or has switched back. The caller must then call `switchToFlannel`
 */
export async function switchToCilium(
  world: Switching,
  task: TaskContext,
  prove: (task: TaskContext) => Promise<void>,
): Promise<void> {
  const { names } = world.nodes
  const clocks = await Promise.all(names.map((node) => clockOf(world, node, 'cilium')))
  task.signal.throwIfAborted()
  const proposals = propose(world, clocks, 'cilium')
  // No order may still be on its way when the caller switches back.
  await Promise.allSettled(proposals)
  const switched = await Promise.all(proposals)
  const renewAll = () => Promise.all(names.map((node) => renew(world, node, 'cilium')))
  await meanwhile(world, task, renewAll, async (own) => {
    await prove(own)
    await renewAll()
    await confirm(world, names, 'cilium', own)
  })
  await task.note(
    `switched at ${world.clock.nowMs()}`,
    `the slowest node switched in ${Math.max(...switched.map(({ tookMs }) => tookMs))} ms`,
  )
}

const backText = (missing: readonly string[]): string =>
  missing.length === 0
    ? 'flannel carries the pods again'
    : `flannel carries the pods again, except on ${missing.join(', ')}. A node that does not answer follows by itself when it reaches the API`

/**
 * Switches the nodes that answer, without waiting for the others or for the API. Those that the task knows to be down are no failure.
 * @param suspect the node on which the switch to Cilium failed
 * @throws FailedError with the nodes that did not answer. They follow when they read the decision
 */
export async function switchToFlannel(world: Switching, task: TaskContext, suspect?: string): Promise<void> {
  const failures: string[] = []
  const answered = async <Answer>(promises: Promise<Answer>[]): Promise<Answer[]> =>
    (await Promise.allSettled(promises)).flatMap((one) => {
      if (one.status === 'fulfilled') return [one.value]
      if (!(one.reason instanceof MigrateError)) throw one.reason
      failures.push(messageOf(one.reason))
      return []
    })
  const { down = [] } = task
  const asked = world.nodes.names.filter((node) => !down.includes(node))
  const clocks = await answered(
    asked.map((node) => clockOf(world, node, 'flannel', node === suspect ? secondChanceMs : answerMs)),
  )
  const nodes = (await answered(propose(world, clocks, 'flannel'))).map(({ node }) => node)
  const renewAll = () => Promise.allSettled(nodes.map((node) => renew(world, node, 'flannel')))
  const missing = world.nodes.names.filter((node) => !nodes.includes(node))
  await meanwhile(world, task, renewAll, async (own) => {
    if (nodes.length > 0) await task.note(`switched back at ${world.clock.nowMs()}`, backText(missing))
    await confirm(world, nodes, 'flannel', own)
  })
  if (failures.length > 0)
    throw new FailedError(
      `${failures.join('; ')}. The other nodes are on flannel. A node that missed this follows by itself when it reaches the API`,
    )
}
