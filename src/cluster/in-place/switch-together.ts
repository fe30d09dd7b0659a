/**
 * Switches all nodes at one moment. A node holds a switch only for as long as this machine renews it. After that it follows
 * the ConfigMap, which is the same for all. So nodes differ for little more than one lease, whatever becomes of this machine.
 */
import { FailedError, MigrateError, messageOf } from '../../base/errors.ts'
import type { TaskContext } from '../../engine/model.ts'
import { firstFew } from '../steps/finding.ts'
import { HopelessError, waitFor } from '../steps/wait-for.ts'
import type { World } from '../steps/world.ts'
import { decide } from './decision.ts'
import type { Network } from './facts.ts'
import { untaintJoiners } from './joiner-taint.ts'
import { answerMs, type NodePace, type Timing, timingOf, whyTooSlow } from './pace.ts'
import { NoKeeperError, tell } from './program.ts'
import type { Answer, Given, RequestName } from './requests.ts'

/*
 * Nodes on different networks don't reach each other: kube-router sees half of each connection, and drops it as
 * invalid. A switch replaces routes and filters, and no interface: a burst of those crashes K3s' flannel
 * (flannel#2549).
 */

const renewEveryMs = 2_000
/** For a node that has just failed: the others wait for it. */
const secondChanceMs = 1_000
/** For a command for which no node that has switched waits. */
const patienceMs = 30_000
/** For reading the clocks of all nodes in turn. */
const longestTurnsMs = 2_000

type Switching = Pick<World, 'inventory' | 'nodes' | 'kube' | 'clock'>

/** Also limits the time for opening a connection, which a command's own limit leaves out. */
async function tellSoon<Name extends RequestName>(
  world: Switching,
  node: string,
  name: Name,
  given: Given<Name>,
  withinMs: number,
): Promise<Answer<Name>> {
  const over = new AbortController()
  const late = world.clock.sleep(withinMs, over.signal).then(() => {
    throw new FailedError(`${node} did not answer within ${Math.round(withinMs / 1000)} s`, { host: node })
  })
  try {
    return await Promise.race([tell(world, node, name, given, withinMs), late])
  } finally {
    over.abort()
  }
}

type NodeClock = Omit<NodePace, 'aheadMs'>

/** Times a command that does nothing. One node after the other: an answer that waits behind others makes its clock seem slow. */
function readClocks(world: Switching, nodes: readonly string[], withinMs: (node: string) => number) {
  const { clock } = world
  const stepMs = Math.min(20, longestTurnsMs / nodes.length)
  return nodes.map(async (node, at): Promise<NodeClock> => {
    await clock.sleep(Math.round(at * stepMs))
    const sentMs = clock.nowMs()
    const { uptimeMs } = await tellSoon(world, node, 'clock', {}, withinMs(node))
    return { node, offsetMs: uptimeMs - clock.nowMs(), commandMs: clock.nowMs() - sentMs }
  })
}

/** Times what a node does before a switch. All at once, as the request will be. */
function rehearse(world: Switching, clocks: readonly NodeClock[], network: Network) {
  const { clock } = world
  return clocks.map(async ({ node, offsetMs, commandMs }): Promise<NodePace> => {
    const withinMs = (network === 'cilium' ? patienceMs : 0) + 2 * answerMs.least
    const sentMs = clock.nowMs()
    const { aheadMs, uptimeMs, tookMs } = await tellSoon(world, node, 'measure', { network }, withinMs)
    return {
      node,
      // An answer is never early, so the larger offset is the better one.
      offsetMs: Math.max(offsetMs, uptimeMs - clock.nowMs()),
      commandMs: Math.max(commandMs, clock.nowMs() - sentMs - tookMs),
      aheadMs,
    }
  })
}

/** Each promise resolves when its node has switched. `lateMs`: how long after the moment that was. */
function propose(world: Switching, paces: readonly NodePace[], network: Network, timing: Timing) {
  const atMs = world.clock.nowMs() + timing.leadMs
  // An offset may be too small by the time that an answer takes, but not too large: unless the node has booted since.
  const earlyMs = timing.leadMs + timing.answerMs
  return paces.map(async ({ node, offsetMs }) => {
    const request = { network, atMs: atMs + offsetMs, forMs: timing.holdMs, earlyMs, lateMs: timing.lateMs }
    return { node, ...(await tellSoon(world, node, 'propose', request, earlyMs)) }
  })
}

async function noteSlowest(task: TaskContext, key: string, switched: readonly { node: string; lateMs: number }[]) {
  const [last] = switched.toSorted((a, b) => b.lateMs - a.lateMs)
  if (last) await task.note(key, `the slowest node, ${last.node}, switched in ${last.lateMs} ms`)
}

const renew = (world: Switching, node: string, network: Network, timing: Timing): Promise<unknown> =>
  tellSoon(world, node, 'renew', { network, forMs: timing.holdMs }, timing.answerMs)

/** Calls `again` at once and then every few seconds, until `work` ends. If it fails, `work` is given up. */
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
      await Promise.all([again(), clock.sleep(renewEveryMs, signal)])
      signal.throwIfAborted()
    }
  }
  try {
    await Promise.race([repeat(), work({ ...task, signal })])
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
  const behind = new Set(nodes)
  const ask = async (node: string) => {
    if ((await tellSoon(world, node, 'ask', {}, patienceMs)).network === network) behind.delete(node)
  }
  const problem = async () => {
    await Promise.all([...behind].map(ask))
    return behind.size === 0 ? null : `not yet ${firstFew([...behind])}`
  }
  await waitFor(world, task, 'every node to read the decision', problem, 250)
}

/**
 * Waits until every node is quick enough, and switches them.
 * @param prove throws if the cluster does not work on Cilium. Then nothing is confirmed
 * @throws when a node is lost or has switched back. The caller must then call `switchToFlannel`
 */
export async function switchToCilium(
  world: Switching,
  task: TaskContext,
  prove: (task: TaskContext) => Promise<void>,
): Promise<void> {
  const { names } = world.nodes
  let paces: NodePace[] = []
  await waitFor(world, task, 'every node to be quick enough for a safe switch', async () => {
    const clocks = await Promise.all(readClocks(world, names, () => patienceMs))
    paces = await Promise.all(rehearse(world, clocks, 'cilium'))
    return whyTooSlow(paces)
  })
  task.signal.throwIfAborted()
  const timing = timingOf(paces, 'cilium')
  const proposals = propose(world, paces, 'cilium', timing)
  // No request may still be on its way when the caller switches back.
  await Promise.allSettled(proposals)
  const switched = await Promise.all(proposals)
  const renewAll = () => Promise.all(names.map((node) => renew(world, node, 'cilium', timing)))
  await meanwhile(world, task, renewAll, async (own) => {
    await prove(own)
    await renewAll()
    await confirm(world, names, 'cilium', own)
  })
  await noteSlowest(task, `switched at ${world.clock.nowMs()}`, switched)
}

const backText = (missing: readonly string[]): string =>
  missing.length === 0
    ? 'flannel carries the pods again'
    : `flannel carries the pods again, except on ${missing.join(', ')}. A node that does not answer follows by itself when it reaches the API`

/** The answers of those that gave one, and why the others did not. */
async function answered<Value>(promises: Promise<Value>[]): Promise<[Value[], string[]]> {
  const settled = await Promise.allSettled(promises)
  const errors = settled.flatMap((one): unknown[] => (one.status === 'rejected' ? [one.reason] : []))
  for (const error of errors) if (!(error instanceof MigrateError)) throw error
  return [settled.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : [])), errors.map(messageOf)]
}

/**
 * Switches the nodes that answer in time, without waiting for the others or for the API. Then each of the others switches as soon as it can.
 * Those that the task knows to be down are no failure.
 * @param suspect the node on which the switch to Cilium failed
 * @throws FailedError with the nodes that did not answer. They follow when they read the decision
 */
export async function switchToFlannel(world: Switching, task: TaskContext, suspect?: string): Promise<void> {
  const { down = [] } = task
  const asked = world.nodes.names.filter((node) => !down.includes(node))
  const withinMs = (node: string) => (node === suspect ? secondChanceMs : answerMs.least)
  // A node that has joined, or was replaced, never left flannel.
  const withoutKeeper: string[] = []
  const reading = readClocks(world, asked, withinMs).map((clock) =>
    clock.catch((error: unknown) => {
      if (error instanceof NoKeeperError) withoutKeeper.push(error.context.host ?? '')
      throw error
    }),
  )
  const [clocks] = await answered(reading)
  const [paces] = await answered(rehearse(world, clocks, 'flannel'))
  const timing = timingOf(paces, 'flannel')
  const [inTime] = await answered(propose(world, paces, 'flannel', timing))
  const nodes = inTime.map(({ node }) => node)
  const renewAll = () => Promise.allSettled(nodes.map((node) => renew(world, node, 'flannel', timing)))
  const tellSwitched = (switched: readonly string[]) =>
    task.note(
      `switched back at ${world.clock.nowMs()}`,
      backText(world.nodes.names.filter((node) => !switched.includes(node) && !withoutKeeper.includes(node))),
    )
  const left = asked.filter((node) => !nodes.includes(node) && !withoutKeeper.includes(node))
  const now = { network: 'flannel', atMs: 0, forMs: timing.holdMs, earlyMs: 0, lateMs: timing.lateMs } as const
  const [[, failures]] = await Promise.all([
    answered(left.map((node) => tellSoon(world, node, 'propose', now, patienceMs))),
    meanwhile(world, task, renewAll, async (own) => {
      if (nodes.length > 0) await tellSwitched(nodes)
      if (left.length === 0) await noteSlowest(task, `timed at ${world.clock.nowMs()}`, inTime)
      await confirm(world, nodes, 'flannel', own)
      if (left.length > 0) task.say(`waiting for ${firstFew(left)} to switch back`)
    }),
  ])
  // The servers' keepers do that too, if they run.
  await untaintJoiners(world, task, false)
  if (failures.length > 0)
    throw new FailedError(
      `${failures.join('; ')}. The other nodes are on flannel. A node that missed this follows by itself when it reaches the API`,
    )
  if (left.length > 0) await tellSwitched(asked)
}
