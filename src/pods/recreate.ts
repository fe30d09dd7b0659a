/**
 * Pods are recreated in place. Their sandboxes are stopped, and the kubelet ends their containers gracefully and creates new ones on the
 * network of the current CNI configuration. Each pod keeps its name and its node.
 */
import type { Rendering, TaskContext } from '../engine/model.ts'
import { MigrateError } from '../errors.ts'
import type { Facts, FamilyName } from '../facts/facts.ts'
import { type Pair, pair } from '../probes/pairs.ts'
import { measure } from '../probes/reachability.ts'
import { shellFile } from '../shell-file.ts'
import { mustRun, script } from '../ssh/run.ts'
import { HopelessError, waitFor } from '../steps/wait-for.ts'
import type { World } from '../steps/world.ts'
import type { Sandbox } from './containerd.ts'
import { type Pod, podName, turnsOf } from './turns.ts'

const byNode = new WeakMap<readonly Pod[], Map<string | null, Pod[]>>()

/** A node's pods. All are sorted by node once, because a plan asks for every node. */
function podsOn({ kube: { pods } }: Facts, node: string): readonly Pod[] {
  const sorted = byNode.get(pods) ?? Map.groupBy(pods, (pod) => pod.node)
  byNode.set(pods, sorted)
  return sorted.get(node) ?? []
}

export interface PodsChange {
  /** Sandboxes to stop, in the order of their turns. */
  sandboxes: { id: string; pod: string }[]
  /** Pods that were ready before, as `namespace/name`. Only these are waited for: others were broken already. */
  ready: string[]
}

export const changeOf = (facts: Facts, target: string, sandboxes: readonly Sandbox[]): PodsChange => ({
  sandboxes: turnsOf(podsOn(facts, target), sandboxes)
    .flatMap((turn) => turn.sandboxes)
    .map((one) => ({ id: one.id, pod: podName(one) })),
  ready: readyPods(facts, target),
})

export const readyPods = (facts: Facts, target: string): string[] =>
  podsOn(facts, target)
    .filter((pod) => pod.ready && !pod.hostNetwork)
    .map(podName)

export function renderPods({ sandboxes }: PodsChange): Rendering {
  const [pods, whose] = sandboxes.length === 1 ? ['pod', 'its sandbox'] : ['pods', 'their sandboxes']
  return {
    summary: `recreate ${sandboxes.length} ${pods} in place, by stopping ${whose}`,
    notes: sandboxes.map(({ pod }) => pod),
  }
}

/** The facts without the sandboxes that a change stops. */
export function withoutSandboxes(facts: Facts, target: string, change: PodsChange): Facts {
  const node = facts.nodes[target]
  if (!node?.sandboxes) return facts
  const stopped = new Set(change.sandboxes.map(({ id }) => id))
  const sandboxes = node.sandboxes.filter(({ id }) => !stopped.has(id))
  return { ...facts, nodes: { ...facts.nodes, [target]: { ...node, sandboxes } } }
}

const stopScript = shellFile(import.meta.url, './stop-sandboxes.sh')
/** So that the last pod of a large node does not wait for minutes. */
const allWithinSeconds = 30
/** The kubelet takes seconds to stop a sandbox. One that still runs after this time can't be stopped. */
const stopsWithinMs = 60_000

/**
 * Stops sandboxes until none of them runs. The kubelet may be stopping the same one: then one of the two fails, and what it
 * says proves nothing (docs/facts/k3s.md#stopping-a-sandbox).
 * @param atOnce those whose containers are killed without a grace period
 */
export async function stopSandboxes(
  world: World,
  target: string,
  ids: readonly string[],
  task: TaskContext,
  atOnce: ReadonlySet<string> = new Set(),
): Promise<void> {
  let left = ids
  let progressMs = world.clock.nowMs()
  const stop = async (): Promise<string | null> => {
    if (left.length === 0) return null
    const pause = Math.min(1, allWithinSeconds / left.length).toFixed(2)
    const command = script('stop-sandboxes', stopScript, [pause, ...left.map((id) => (atOnce.has(id) ? `!${id}` : id))])
    const { stdout } = await mustRun(world.nodes.get(target), {
      ...command,
      mode: 'write',
      timeoutMs: task.remainingMs(),
    })
    const { sandboxes } = (await world.look(['sandboxes'], [target])).nodes[target] ?? {}
    if (!sandboxes) return `containerd on ${target} does not answer`
    const running = left.filter((id) => sandboxes.some((one) => one.id === id && one.ready))
    if (running.length < left.length) progressMs = world.clock.nowMs()
    left = running
    if (left.length === 0) return null
    const problem = `${left.length} of ${ids.length} still run: ${stdout.trim()}`
    if (world.clock.nowMs() - progressMs < stopsWithinMs) return problem
    throw new HopelessError(`sandboxes can't be stopped. ${problem}`, { host: target })
  }
  await waitFor(world, task, `sandboxes on ${target} to stop`, stop, 500)
}

interface Move {
  /** Families that `hasMoved` needs. */
  reads: readonly FamilyName[]
  /** The sandboxes to stop. */
  pick(facts: Facts): readonly Sandbox[]
  /** Whether a pod runs on the new network. */
  hasMoved(facts: Facts, pod: Pod): boolean
  /** Pods that were ready before. */
  ready: readonly string[]
}

/** Stops a node's sandboxes in turns. Each turn begins when the pods that it needs serve again. */
export async function recreatePods(world: World, target: string, move: Move, task: TaskContext): Promise<void> {
  const facts = await readSandboxes(world, target, task)
  const pods = podsOn(facts, target)
  const turns = turnsOf(pods, move.pick(facts)).map(({ sandboxes, after }) => ({
    sandboxes,
    after: after.filter((pod) => move.ready.includes(podName(pod))),
  }))
  const awaited = [...new Set(turns.flatMap(({ after }) => after))]
  const ports = awaited.flatMap((pod) => pod.ports.map((port) => pair(`node:${target}`, podName(pod), port)))
  const openBefore = await answering(world, ports, facts)
  // Whose containers do not always start again would be done, and not try again.
  const ending = new Set(pods.filter(({ restartPolicy }) => restartPolicy !== 'Always').map(podName))
  for (const { sandboxes, after } of turns) {
    await waitUntilServing(world, target, move, new Set(after.map(podName)), openBefore, task)
    task.say(`recreating ${fewNames(sandboxes.map(podName))}`)
    const ids = sandboxes.map(({ id }) => id)
    const atOnce = new Set(sandboxes.filter((one) => ending.has(podName(one))).map(({ id }) => id))
    await followMeanwhile(world, target, task, stopSandboxes(world, target, ids, task, atOnce))
  }
}

const fewNames = (names: readonly string[]): string =>
  names.slice(0, 3).join(', ') + (names.length > 3 ? ` and ${names.length - 3} more` : '')

/** The pairs that connect now. */
async function answering(world: World, pairs: readonly Pair[], facts: Facts): Promise<Pair[]> {
  const measured = await measure(world.nodes, pairs, facts)
  return measured.filter(({ outcome }) => outcome === 'ok').map(({ from, to, port }) => pair(from, to, port))
}

/** A pod that is ready may keep its ports closed for good, for example until it is the leader. */
const answersWithinMs = 30_000

/**
 * Waits until these pods are ready on the new network: only then do Services lead to them. Then until each answers on one of its
 * ports, because a pod without a readiness probe is ready before its program listens.
 * @param openBefore from the node to the ports that answered before the move. No policy keeps a node from its own pods
 */
async function waitUntilServing(
  world: World,
  target: string,
  move: Move,
  names: ReadonlySet<string>,
  openBefore: readonly Pair[],
  task: TaskContext,
): Promise<void> {
  if (names.size === 0) return
  let untilMs: number | undefined
  const problem = async (facts: Facts): Promise<string | null> => {
    const pods = podsOn(facts, target).filter((pod) => names.has(podName(pod)) && !hasEnded(pod))
    const waiting = pods.filter((pod) => !(pod.ready && move.hasMoved(facts, pod)))
    const notReady = unreadProblem(facts, target) ?? waitingProblem(pods, waiting)
    if (notReady !== null) return notReady
    untilMs ??= world.clock.nowMs() + answersWithinMs
    const expected = openBefore.filter(({ to }) => pods.some((pod) => podName(pod) === to))
    const answered = new Set((await answering(world, expected, facts)).map(({ to }) => to))
    const silent = fewNames([...new Set(expected.map(({ to }) => to).filter((to) => !answered.has(to)))])
    if (silent === '') return null
    if (world.clock.nowMs() < untilMs) return `ready, but no port answers yet: ${silent}`
    await task.note(
      `silent ${silent}`,
      `${target}: ready, but no port answered in ${answersWithinMs / 1000} s: ${silent}`,
    )
    return null
  }
  await waitForPods(world, target, move.reads, problem, task)
}

export const hasEnded = ({ phase }: Pod): boolean => phase === 'Succeeded' || phase === 'Failed'

/** Until the probe knows a pod's new address, it counts an outage. */
const followEveryMs = 250

/** Tells the probe where the node's pods are, while the work goes on and once after it. */
async function followMeanwhile(world: World, target: string, task: TaskContext, work: Promise<void>): Promise<void> {
  const over = new AbortController()
  const follow = async () => {
    do {
      // The end of the work ends the pause too.
      await world.clock.sleep(followEveryMs, over.signal).catch(() => undefined)
      if (task.signal.aborted) return
      try {
        await world.probe.follow(task.runId, await world.look([], [target]), target)
      } catch (error) {
        // The pods move, even if that is not measured.
        if (!(error instanceof MigrateError)) throw error
      }
    } while (!over.signal.aborted)
  }
  await Promise.all([work.finally(() => over.abort()), follow()])
}

/** Waits for containerd, because K3s may have started only a moment ago. */
async function readSandboxes(world: World, target: string, task: TaskContext): Promise<Facts> {
  const read = () => world.look(['sandboxes', 'kube', 'cni'], [target])
  let facts = await read()
  await waitFor(
    world,
    task,
    `containerd on ${target}`,
    async () => {
      if (!facts.nodes[target]?.sandboxes) facts = await read()
      return facts.nodes[target]?.sandboxes ? null : 'it does not answer yet'
    },
    500,
  )
  return facts
}

/**
 * Waits until `problem` returns null. Meanwhile the probe that measures the outage gets the pods' new addresses.
 * @param problem why the node's pods do not run on the new network, or null
 */
export async function waitForPods(
  world: World,
  target: string,
  reads: readonly FamilyName[],
  problem: (facts: Facts) => string | null | Promise<string | null>,
  task: TaskContext,
): Promise<void> {
  const look = async () => problem(await world.look(reads, [target]))
  await followMeanwhile(world, target, task, waitFor(world, task, `the pods of ${target}`, look, 500))
}

/** Why the state of the node's pods is not known, or null. */
export function unreadProblem(facts: Facts, target: string): string | null {
  if (!facts.nodes[target]?.sandboxes) return `containerd on ${target} does not answer`
  return facts.kube.reachable ? null : `the API does not answer: ${facts.kube.error ?? 'no reason given'}`
}

/** Why some of the expected pods are not ready, or null. */
export function waitingProblem(expected: readonly Pod[], waiting: readonly Pod[]): string | null {
  const [first] = waiting
  if (first === undefined) return null
  const runs = first.ready ? 'the API does not know its new sandbox yet' : 'it runs, but is not ready'
  const why = first.waiting ?? (first.phase === 'Running' ? runs : first.phase)
  return `${expected.length - waiting.length} of ${expected.length} pods are ready; ${podName(first)}: ${why}`
}
