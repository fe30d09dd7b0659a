import { CommandFailedError, UnknownOutcomeError, UnreachableError } from '../../access/ssh/errors.ts'
import { FailedError, MigrateError, messageOf, nullIfFailed } from '../../base/errors.ts'
import { unlessAborted, within } from '../../base/within.ts'
import type { TaskContext } from '../../engine/model.ts'
import type { GuardScope, GuardState, NetworkGuards, World } from '../../model/steps/world.ts'
import { GuardFiredError } from './network-guards.ts'

export const renewEveryMs = 10_000
/**
 * After this long without an answer from a node, the step is given up. The other half of the guard's time is for commands that were
 * sent before: each has ended when the guard fires.
 */
const patienceMs = ({ timeMs }: NetworkGuards): number => timeMs / 2
/** The last try before that gets this long, even when the time seems to be over: this machine may have slept. */
const lastTryMs = 5_000

type Guarded = Pick<World, 'guards' | 'clock'>

/**
 * Arms guards on all nodes, does `work`, and disarms them over new connections. `work` must verify what it did.
 * @param release lets Cilium's agents start again where an earlier guard stopped them
 */
export async function underGuard(
  world: Guarded,
  nodes: readonly string[],
  scope: GuardScope,
  task: TaskContext,
  work: (task: TaskContext) => Promise<void>,
  release = true,
): Promise<void> {
  await untilDisarmed(world, nodes, task, await armAll(world, nodes, scope, task, release), work)
}

/** As `underGuard`, for an undo. It goes on without the guard of a node that answers but can't arm one, as with a full disk. */
export const undoUnderGuard: typeof underGuard = async (world, nodes, scope, task, work, release = true) => {
  const sentMs = world.clock.nowMs()
  const arm = async (node: string): Promise<string[]> => {
    try {
      await armAll(world, [node], scope, task, release)
      return [node]
    } catch (error) {
      if (!(error instanceof FailedError) || isSilence(error) || error instanceof GuardFiredError) throw error
      await task.note(
        `unguarded ${node}`,
        `${node}: the rollback could not arm a guard timer on this node (to restore its network if it is cut off), and continues without one: ${error.message}`,
      )
      // Removes what was written of it.
      await world.guards.disarm(node, task.runId)
      if (release && scope.agent) await world.guards.release(node)
      return []
    }
  }
  const armed = await Promise.all(nodes.filter((node) => !task.down?.includes(node)).map(arm))
  await untilDisarmed(world, armed.flat(), task, sentMs, work)
}

const isSilence = (error: unknown): boolean => error instanceof UnreachableError || error instanceof UnknownOutcomeError

/** For work that cuts no node off. Only the guards that an interrupted attempt has left are taken over, and ended. */
export async function underGuardsLeft(
  world: Guarded,
  nodes: readonly string[],
  scope: GuardScope,
  task: TaskContext,
  work: (task: TaskContext) => Promise<void>,
  under = underGuard,
): Promise<void> {
  await under(world, await nodesWithGuards(world, nodes, task), scope, task, work)
}

export async function nodesWithGuards(world: Guarded, nodes: readonly string[], task: TaskContext): Promise<string[]> {
  const up = nodes.filter((node) => !task.down?.includes(node))
  const states = await Promise.all(up.map((node) => world.guards.look(node, task.runId)))
  return up.filter((_node, index) => states[index]?.kind !== 'none')
}

/** Does `work` under guards that were armed at `sentMs`, and disarms them. */
export async function untilDisarmed(
  world: Guarded,
  nodes: readonly string[],
  task: TaskContext,
  sentMs: number,
  work: (task: TaskContext) => Promise<void>,
): Promise<void> {
  await whileRenewing(world, nodes, task, sentMs, work)
  await Promise.all(nodes.map((node) => disarm(world, node, task)))
}

/** Disarms one guard. Tries again for as long as the guard surely has time: a lost connection does not fail a good step. */
async function disarm(world: Guarded, node: string, task: TaskContext): Promise<void> {
  const { guards, clock } = world
  const untilMs = clock.nowMs() + patienceMs(guards)
  for (;;) {
    try {
      return await guards.disarm(node, task.runId)
    } catch (error) {
      if (error instanceof GuardFiredError) throw error
      // By these tries the guard learns that the node takes no new connection.
      if (isSilence(error) && clock.nowMs() >= untilMs)
        throw await outcomeOfGuards(world, [node], task, messageOf(error))
      if (!(error instanceof FailedError) || clock.nowMs() >= untilMs) throw withGuards(error, guards, [node])
      task.say(
        `waiting for a new connection to ${node}, to disarm the timer that would restore its network: ${error.message}`,
      )
    }
    await clock.sleep(2_000, task.signal)
  }
}

/**
 * Arms a guard on each node. First notes what a guard that has fired did, once. If one node's guard can't be armed, no new
 * guard stays and the step does not begin.
 * @returns when the first command was sent: no guard's time began earlier
 */
export async function armAll(
  world: Guarded,
  nodes: readonly string[],
  scope: GuardScope,
  task: TaskContext,
  release: boolean,
): Promise<number> {
  await Promise.all(
    nodes.map(async (node) => {
      const state = await world.guards.look(node, task.runId)
      await noteOutcome(state, node, task)
      if (state.kind === 'fired') await world.guards.forget(node, task.runId)
    }),
  )
  const sentMs = world.clock.nowMs()
  const armed = await Promise.allSettled(
    nodes.map(async (node) => await world.guards.arm(node, task.runId, scope, world.guards.timeMs)),
  )
  const failed = armed.find((one) => one.status === 'rejected')
  if (failed === undefined) {
    // Only under guards, because an agent may cut its node off as soon as it starts. If this fails, the guards fire.
    if (release && scope.agent) await Promise.all(nodes.map((node) => world.guards.release(node)))
    return sentMs
  }
  const newlyArmed = nodes.filter((_node, at) => armed[at]?.status === 'fulfilled' && armed[at].value === 'armed')
  await Promise.allSettled(newlyArmed.map((node) => world.guards.disarm(node, task.runId)))
  throw failed.reason
}

/**
 * Does `work` and renews the guards meanwhile. Gives `work` up when a node has not answered for `patienceMs`, then waits to
 * see what the guards do.
 * @param sentMs when the guards were armed
 * @throws UnknownOutcomeError when a node was lost, with what its guard did
 */
export async function whileRenewing(
  world: Guarded,
  nodes: readonly string[],
  task: TaskContext,
  sentMs: number,
  work: (task: TaskContext) => Promise<void>,
): Promise<void> {
  const over = new AbortController()
  const lost = new AbortController()
  const renewing = AbortSignal.any([over.signal, lost.signal, task.signal])
  const loops = nodes.map((node) => renew(world, node, task, sentMs, renewing, lost))
  try {
    // A guard must be disarmed afterwards, so the first Ctrl-C ends no wait.
    const working = work({ ...task, signal: AbortSignal.any([task.signal, lost.signal]), stop: undefined })
    await unlessAborted(lost.signal, working, () => lost.signal.throwIfAborted())
  } catch (error) {
    if (!lost.signal.aborted) throw withGuards(error, world.guards, nodes)
    throw await outcomeOfGuards(world, nodes, task, messageOf(lost.signal.reason))
  } finally {
    over.abort()
    await Promise.all(loops)
  }
}

/** Renews one guard until `renewing` is aborted. Aborts `lost` when the node is silent for too long, or its guard has fired. */
async function renew(
  { guards, clock }: Guarded,
  node: string,
  task: TaskContext,
  armedMs: number,
  renewing: AbortSignal,
  lost: AbortController,
): Promise<void> {
  const lastTryAfterMs = patienceMs(guards) - lastTryMs
  // Added up, because the clock may be set back. Time in which this machine slept counts: the guard's time went on.
  let silentMs = Math.max(0, clock.nowMs() - armedMs)
  let tookMs = 0
  while (!renewing.aborted) {
    // A slow try has used up the pause.
    const pauseMs = Math.max(0, Math.min(renewEveryMs - tookMs, lastTryAfterMs - silentMs))
    const fromMs = clock.nowMs()
    await clock.sleep(pauseMs, renewing).catch(() => undefined)
    if (renewing.aborted) return
    const sentMs = clock.nowMs()
    silentMs += Math.max(pauseMs, sentMs - fromMs)
    const isLast = silentMs >= lastTryAfterMs
    const renewal = guards.renew(node, task.runId).then(
      () => 'renewed',
      (error: unknown) => error,
    )
    const answer = unlessAborted(renewing, renewal, () => 'over')
    // A try that hangs does not extend the patience.
    const end = (await within(clock, isLast ? lastTryMs : lastTryAfterMs - silentMs, answer)) ?? 'silent'
    if (end === 'over') return
    tookMs = Math.max(0, clock.nowMs() - sentMs)
    silentMs = end === 'renewed' ? tookMs : silentMs + tookMs
    if (end === 'renewed') continue
    if (end instanceof GuardFiredError || !(end === 'silent' || end instanceof MigrateError)) lost.abort(end)
    else if (isLast && end instanceof CommandFailedError)
      lost.abort(
        new FailedError(
          `${node} answers, but migrate can't extend its guard timer, which restores the node's network when it runs out`,
        ),
      )
    else if (isLast) lost.abort(new FailedError(`${node} has not answered for ${Math.round(silentMs / 1000)} s`))
  }
}

/**
 * Waits until the guards of a given-up step have come due, and notes what they did. It tries to log in all the time: so a guard
 * sees that its node is cut off from this machine alone.
 */
async function outcomeOfGuards(
  { guards, clock }: Guarded,
  nodes: readonly string[],
  task: TaskContext,
  why: string,
): Promise<UnknownOutcomeError> {
  // A node also needs time to restore its network, and to answer again.
  const untilMs = clock.nowMs() + guards.timeMs + patienceMs(guards)
  const [waiting, fired] = [new Set(nodes), new Set<string>()]
  const look = async (node: string): Promise<void> => {
    while (!task.signal.aborted && clock.nowMs() < untilMs) {
      const state = await guards.look(node, task.runId).catch(nullIfFailed)
      if (state !== null && state.kind !== 'armed' && state.kind !== 'restoring') {
        await noteOutcome(state, node, task)
        waiting.delete(node)
        if (state.kind === 'fired') fired.add(node)
        return
      }
      task.say(`${why}. Waiting for the guard timers to restore the network of ${[...waiting].join(', ')}`)
      await clock.sleep(2_000, task.signal).catch(() => undefined)
    }
  }
  await Promise.all(nodes.map(look))
  const back = nodes.filter((node) => fired.has(node)).join(', ')
  const without = nodes.filter((node) => !fired.has(node) && !waiting.has(node)).join(', ')
  const unrestored = without === '' ? '' : `. No guard has fired on ${without}`
  const restored = back === '' ? '' : `. Guards have restored the network of ${back}`
  const silent = waiting.size === 0 ? '' : `. Nothing is known yet about ${[...waiting].join(', ')}`
  return new UnknownOutcomeError(`${why}, so migrate stopped the step${restored}${unrestored}${silent}`, {
    next: 'find out what cut the nodes off, and repair that before you continue',
  })
}

/** A step that fails leaves its guards armed: an agent may still start, and cut its node off. */
function withGuards(error: unknown, { timeMs }: NetworkGuards, nodes: readonly string[]): unknown {
  if (!(error instanceof MigrateError) || nodes.length === 0) return error
  const note = `guard timers stay armed on ${nodes.join(', ')}: if one of these nodes is cut off, its guard restores its network within ${timeMs / 1000} s`
  error.context.next = error.context.next === undefined ? note : `${error.context.next}; ${note}`
  return error
}

async function noteOutcome(state: GuardState, node: string, task: TaskContext): Promise<void> {
  if (state.kind === 'spared')
    await task.note(
      `spared ${node}`,
      `${node}: its guard timer (which restores the network of a cut-off node) expired, and changed nothing: ${state.why}`,
    )
  if (state.kind !== 'fired') return
  const stoppedAgent = state.done.some((done) => done.startsWith('hold '))
  const next = stoppedAgent
    ? "; to let Cilium's agent start again, run migrate resume. To remove Cilium, run migrate rollback"
    : ''
  await task.note(`guard ${node} ${state.atMs}`, `${firedText(state, node)}${next}`)
}

/** One line about what a guard did. */
export function firedText(state: Extract<GuardState, { kind: 'fired' }>, node: string): string {
  const at = state.atMs === 0 ? 'an unknown time' : `${new Date(state.atMs).toISOString().slice(11, 19)} UTC`
  const parts = [
    `${node}: its guard timer fired at ${at}${state.why === undefined ? '' : `: ${state.why}`}`,
    ...(state.done.length > 0 ? [`done: ${[...new Set(state.done)].join(', ')}`] : []),
    ...(state.failed.length > 0 ? [`FAILED: ${[...new Set(state.failed)].join(', ')}`] : []),
    ...(state.whole ? [] : ['the guard was interrupted']),
  ]
  return parts.join('; ')
}
