/**
 * Switches all nodes at one moment. A node holds a switch only for as long as this machine renews it. After that it follows
 * the ConfigMap, which is the same for all. So nodes differ for little more than one lease, whatever becomes of this machine.
 */

import { KubeError } from '../../access/kube/errors.ts'
import { FailedError, MigrateError } from '../../base/errors.ts'
import { within } from '../../base/within.ts'
import { decisionName } from '../../cluster/cilium/labels.ts'
import { allEnded } from '../../engine/all-ended.ts'
import type { TaskContext } from '../../engine/model.ts'
import { StoppedError } from '../../engine/operator.ts'
import { tryToRead, tryToWrite } from '../../model/steps/briefly.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { decide, readDecision } from './decision.ts'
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
  const answer = await within(world.clock, withinMs, tell(world, node, name, given, withinMs))
  if (answer !== null) return answer
  throw new FailedError(`${node} did not answer within ${Math.round(withinMs / 1000)} s`, { host: node })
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

/** Writes the decision for Cilium, and waits until these nodes have read it. */
async function confirm(world: Switching, nodes: readonly string[], task: TaskContext) {
  await waitFor(world, task, 'the API to record that the pods use Cilium', () =>
    decide(world.kube, 'cilium').then(() => null),
  )
  const behind = new Set(nodes)
  const ask = async (node: string) => {
    if ((await tellSoon(world, node, 'ask', {}, patienceMs)).network === 'cilium') behind.delete(node)
  }
  const problem = async () => {
    await Promise.all([...behind].map(ask))
    return behind.size === 0 ? null : `not yet ${firstFew([...behind])}`
  }
  await waitFor(world, task, `every node to read the ConfigMap ${decisionName}`, problem, 250)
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
  await task.checkRules?.()
  task.signal.throwIfAborted()
  const timing = timingOf(paces, 'cilium')
  // No request may still be on its way when the caller switches back.
  const switched = await allEnded(propose(world, paces, 'cilium', timing))
  const renewAll = () => Promise.all(names.map((node) => renew(world, node, 'cilium', timing)))
  await meanwhile(world, task, renewAll, async (own) => {
    await prove(own)
    await renewAll()
    await confirm(world, names, own)
  })
  await noteSlowest(task, `switched at ${world.clock.nowMs()}`, switched)
}

/** For a node whose routes lead to Cilium already. Only a switch moves the pods that it has adopted since. */
export async function switchAgain(world: Switching, node: string): Promise<void> {
  const clocks = await Promise.all(readClocks(world, [node], () => patienceMs))
  const paces = await Promise.all(rehearse(world, clocks, 'cilium'))
  await Promise.all(propose(world, paces, 'cilium', timingOf(paces, 'cilium')))
}

const backText = (missing: readonly string[]): string =>
  missing.length === 0
    ? 'the pods are back on flannel'
    : `the pods are back on flannel, except on ${firstFew([...missing])}`

/** The answers of those that gave one. */
async function answered<Value>(promises: Promise<Value>[]): Promise<Value[]> {
  const settled = await Promise.allSettled(promises)
  for (const one of settled) if (one.status === 'rejected' && !(one.reason instanceof MigrateError)) throw one.reason
  return settled.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []))
}

/** The servers that are left elect a leader within seconds, if they are enough. */
const quorumMs = 30_000

/**
 * Writes the decision for flannel. A node that has switched has noted it already, so none needs to read it.
 * @returns why it could not, or null
 */
async function record(world: Switching, task: TaskContext): Promise<{ why: string; isRefused: boolean } | null> {
  const isServerDown = world.inventory.nodes.some(({ name, role }) => role === 'server' && task.down?.includes(name))
  let isRefused = false
  const write = () =>
    decide(world.kube, 'flannel', { uncommits: Boolean(task.down?.length) }).catch((error: unknown) => {
      isRefused = error instanceof KubeError && error.status !== 503
      throw error
    })
  const [missed] = await tryToWrite(world, [decisionName], write, isServerDown ? quorumMs : undefined)
  if (missed === undefined) return null
  const isRead = async () => 'answer' in (await tryToRead(world, { isRollback: true }, readDecision(world.kube)))
  // An API that reads has its quorum. Then a write that hangs, as behind a webhook, is as good as refused.
  return { why: missed.why, isRefused: isRefused || (await isRead()) }
}

/**
 * Without the record, each node is told to stay on flannel. If the API is down and some nodes are too, that would part them from the
 * others for good, since they read Cilium when they return.
 * @throws unless every node is on flannel, and stays there
 */
async function stayWithoutRecord(
  world: Switching,
  task: TaskContext,
  { why, isRefused }: { why: string; isRefused: boolean },
  { switched, missing }: { switched: readonly string[]; missing: readonly string[] },
): Promise<void> {
  const unwritten = `the ConfigMap ${decisionName} could not be written: ${why}`
  const names = firstFew([...missing])
  if (missing.length > 0 && !isRefused)
    throw new FailedError(
      `${unwritten}. The nodes that answer are on flannel for now. migrate's ConfigMap may still name Cilium, so the nodes may return to Cilium when the API is back`,
      { next: `Bring back ${names}` },
    )
  await Promise.all(switched.map((node) => tellSoon(world, node, 'stay', {}, patienceMs)))
  if (missing.length > 0)
    throw new StoppedError(`${unwritten}. So the pods of ${names} stay on Cilium, and reach no other node`, {
      next: `Bring back ${names}, or repair what makes the API refuse the write`,
    })
  await task.note(
    `stay at ${world.clock.nowMs()}`,
    `${unwritten}. migrate's ConfigMap still names Cilium, so migrate has told each node to ignore it and to stay on flannel`,
  )
}

/**
 * Switches the nodes that answer in time, without waiting for the others or for the API. Then each of the others switches as soon as it can.
 * Those that the task knows to be down are no failure.
 * @param suspect the node on which the switch to Cilium failed
 * @throws FailedError with the nodes that did not answer. They follow when they read the decision
 */
export async function switchToFlannel(world: World, task: TaskContext, suspect?: string): Promise<void> {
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
  const clocks = await answered(reading)
  const paces = await answered(rehearse(world, clocks, 'flannel'))
  const timing = timingOf(paces, 'flannel')
  const inTime = await answered(propose(world, paces, 'flannel', timing))
  const switched = inTime.map(({ node }) => node)
  const missing = () => world.nodes.names.filter((node) => !switched.includes(node) && !withoutKeeper.includes(node))
  const tellSwitched = () => task.note(`switched back at ${world.clock.nowMs()}`, backText(missing()))
  const late = missing().filter((node) => asked.includes(node))
  const now = { network: 'flannel', atMs: 0, forMs: timing.holdMs, earlyMs: 0, lateMs: timing.lateMs } as const
  const failures = new Map<string, string>()
  const switchLate = (node: string) =>
    tellSoon(world, node, 'propose', now, patienceMs).then(
      () => switched.push(node),
      (error: unknown) => (error instanceof MigrateError ? failures.set(node, error.message) : Promise.reject(error)),
    )
  const renewAll = () => Promise.allSettled(switched.map((node) => renew(world, node, 'flannel', timing)))
  if (switched.length > 0) await tellSwitched()
  const lateOnes = Promise.all(late.map(switchLate))
  const recording = meanwhile(world, task, renewAll, async (own) => {
    if (late.length === 0) await noteSlowest(task, `timed at ${world.clock.nowMs()}`, inTime)
    const unrecorded = await record(world, own)
    if (late.length > 0) task.say(`waiting for ${firstFew(late)} to switch back`)
    if (unrecorded === null) return
    await lateOnes
    await stayWithoutRecord(world, own, unrecorded, { switched, missing: missing() })
  })
  await Promise.all([lateOnes, recording])
  // The servers' keepers do that too, if they run.
  await untaintJoiners(world, task, false)
  if (failures.size > 0)
    throw new FailedError(
      `${[...failures.values()].join('; ')}. The other nodes are on flannel. A node that has missed the switch back to flannel switches by itself when it reaches the API`,
    )
  if (late.length > 0) await tellSwitched()
}
