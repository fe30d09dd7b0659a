/**
 * Pods are recreated in place. Their sandboxes are stopped, and the kubelet ends their containers gracefully and creates new ones on the
 * network of the current CNI configuration. Each pod keeps its name and its node.
 */

import { mustWrite, script } from '../../access/ssh/run.ts'
import { nullIfFailed } from '../../base/errors.ts'
import { shellFile } from '../../base/shell-file.ts'
import type { Sandbox } from '../../cluster/pods/containerd.ts'
import { namespacedName } from '../../cluster/pods/namespaced-name.ts'
import { hasEnded, unreadProblem, waitingProblem } from '../../cluster/pods/readiness.ts'
import { isDns, isReplica, type Pod, turnsOf } from '../../cluster/pods/turns.ts'
import { allEnded } from '../../engine/all-ended.ts'
import type { Rendering, TaskContext } from '../../engine/model.ts'
import type { Facts, FamilyName } from '../../model/facts/facts.ts'
import { withNode } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { HopelessError, waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { type Pair, pair } from '../../traffic/probes/pairs.ts'
import { measure } from '../../traffic/probes/reachability.ts'
import { withHostPortsUpdated } from './host-ports.ts'

/*
 * Only the sandbox's `pause` is ended: the kubelet then ends the containers gracefully. crictl stopp kills them at
 * once, and took DNS down for 22 s against 2 s. With shareProcessNamespace, the kernel ends all with `pause` (not
 * tried). The pod stays in its Services meanwhile, because the kubelet computes Ready from the containers, and
 * overwrites any other status. Source: Kubernetes 1.34 pkg/kubelet/kubelet.go, pkg/kubelet/status/.
 */

const byNode = new WeakMap<readonly Pod[], Map<string | null, Pod[]>>()

/** A node's pods. All are sorted by node once, because a plan asks for every node. */
const podsOn = ({ kube: { pods } }: Facts, node: string): readonly Pod[] =>
  byNode.getOrInsertComputed(pods, () => Map.groupBy(pods, (pod) => pod.node)).get(node) ?? []

export interface PodsChange {
  /** Sandboxes to stop, in the order of their turns. */
  sandboxes: { id: string; pod: string }[]
  /** Pods that were ready before, as `namespace/name`. Only these are waited for: others were broken already. */
  ready: string[]
}

export const changeOf = (facts: Facts, target: string, sandboxes: readonly Sandbox[]): PodsChange => ({
  sandboxes: turnsOf(podsOn(facts, target), sandboxes)
    .flatMap((turn) => turn.sandboxes)
    .map((one) => ({ id: one.id, pod: namespacedName(one) })),
  ready: readyPods(facts, target),
})

export const readyPods = (facts: Facts, target: string): string[] =>
  podsOn(facts, target)
    .filter((pod) => pod.ready && !pod.hostNetwork)
    .map(namespacedName)

export function renderPods({ sandboxes }: PodsChange): Rendering {
  const [pods, whose] = sandboxes.length === 1 ? ['pod', 'its sandbox'] : ['pods', 'their sandboxes']
  return {
    summary: `recreate ${sandboxes.length} ${pods} in place, by stopping ${whose}`,
    notes: sandboxes.map(({ pod }) => pod),
  }
}

/** The facts without the sandboxes that a change stops. */
export function withoutSandboxes(facts: Facts, target: string, change: PodsChange): Facts {
  const stopped = new Set(change.sandboxes.map(({ id }) => id))
  return withNode(facts, target, ({ sandboxes }) =>
    sandboxes ? { sandboxes: sandboxes.filter(({ id }) => !stopped.has(id)) } : {},
  )
}

const stopScript = shellFile(import.meta.url, './stop-sandboxes.sh')
/** So that the last pod of a large node does not wait for minutes. */
const allWithinSeconds = 30
/** The kubelet takes seconds to stop a sandbox. One that still runs after this time can't be stopped. */
const stopsWithinMs = 60_000

/**
 * Stops sandboxes until none of them runs. The kubelet may be stopping the same one: then one of the two fails, and what it
 * says proves nothing.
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
    const { stdout } = await mustWrite(world.nodes.get(target), command, task.remainingMs())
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

/** How the pods of one node go to a network. */
export interface PodMove {
  /** Families that `hasMoved` and `problem` need. */
  reads: readonly FamilyName[]
  /** The sandboxes to stop. */
  pick(facts: Facts): readonly Sandbox[]
  /** Whether a pod runs on the new network. */
  hasMoved(facts: Facts, pod: Pod): boolean
  /** Why the node's pods do not all run there, or null. */
  problem(facts: Facts): string | null
  /** Pods that were ready before. */
  ready: readonly string[]
  /**
   * Whether pods that have moved reach those that have not. If not, a pod may become ready only when others have moved too, so the wait
   * for a replica has a limit.
   */
  isConnected: boolean
}

/** The owner of a pod chooses how many ports it has, and each attempt is a process on the node. */
const mostPorts = 4

/** Stops a node's sandboxes in turns. Each turn begins when the pods that it needs serve again. */
export async function recreatePods(world: World, target: string, move: PodMove, task: TaskContext): Promise<void> {
  const facts = await readPods(world, target, task)
  await withHostPortsUpdated(world, target, facts, move.pick(facts), task, () =>
    stopInTurns(world, target, move, facts, task),
  )
}

async function stopInTurns(
  world: World,
  target: string,
  move: PodMove,
  facts: Facts,
  task: TaskContext,
): Promise<void> {
  const pods = podsOn(facts, target)
  const sandboxes = move.pick(facts)
  const stopping = new Set(sandboxes.map(namespacedName))
  const wasReady = (pod: Pod) => move.ready.includes(namespacedName(pod))
  const serving = pods.filter((pod) => isReplica(pod) && wasReady(pod) && stopping.has(namespacedName(pod)))
  const ports = serving.flatMap((pod) =>
    pod.ports.slice(0, mostPorts).map((port) => pair(`node:${target}`, namespacedName(pod), port)),
  )
  const openBefore = await answering(world, ports, facts)
  // Whose containers do not always start again would be done, and not try again.
  const ending = new Set(pods.filter(({ restartPolicy }) => restartPolicy !== 'Always').map(namespacedName))
  for (const turn of turnsOf(pods, sandboxes)) {
    // One that is not ready and not stopped here may have been stopped just before a resume.
    const needed = turn.after.filter((pod) => wasReady(pod) || !stopping.has(namespacedName(pod)))
    await waitUntilServing(world, target, move, needed, openBefore, task)
    task.say(`recreating ${firstFew(turn.sandboxes.map(namespacedName))}`)
    const ids = turn.sandboxes.map(({ id }) => id)
    const atOnce = new Set(turn.sandboxes.filter((one) => ending.has(namespacedName(one))).map(({ id }) => id))
    await followMeanwhile(world, target, task, () => stopSandboxes(world, target, ids, task, atOnce))
  }
  // The next node may have their other replicas.
  if (move.isConnected) await waitUntilServing(world, target, move, serving, openBefore, task)
}

/** The pairs that are known to connect now. Pods move, even if that can't be tried. */
async function answering(world: World, pairs: readonly Pair[], facts: Facts): Promise<Pair[]> {
  const measured = (await measure(world.nodes, pairs, facts).catch(nullIfFailed)) ?? []
  return measured.filter(({ outcome }) => outcome === 'ok').map(({ from, to, port }) => pair(from, to, port))
}

/** For what may never come. A pod that is ready may keep its ports closed, for example until it is the leader. */
const patienceMs = 30_000

/**
 * Waits until these pods are ready on the new network: only then do Services lead to them. Then until each answers on one of its
 * ports, because a pod without a readiness probe is ready before its program listens.
 * @param openBefore from the node to the ports that answered before the move. No policy keeps a node from its own pods
 */
async function waitUntilServing(
  world: World,
  target: string,
  move: PodMove,
  needed: readonly Pod[],
  openBefore: readonly Pair[],
  task: TaskContext,
): Promise<void> {
  if (needed.length === 0) return
  const names = new Set(needed.map(namespacedName))
  const mustBeReady = (pod: Pod) => move.ready.includes(namespacedName(pod)) && (move.isConnected || isDns(pod))
  let untilMs: number | undefined
  const problem = async (facts: Facts): Promise<string | null> => {
    const pods = podsOn(facts, target).filter((pod) => names.has(namespacedName(pod)) && !hasEnded(pod))
    const waiting = pods.filter((pod) => !(pod.ready && move.hasMoved(facts, pod)))
    const notReady = unreadProblem(facts, target) ?? waitingProblem(pods, waiting.filter(mustBeReady))
    if (notReady !== null) return notReady
    untilMs ??= world.clock.nowMs() + patienceMs
    const expected = openBefore.filter(({ to }) => pods.some((pod) => namespacedName(pod) === to))
    const answered = new Set((await answering(world, expected, facts)).map(({ to }) => to))
    const silent = expected.map(({ to }) => to).filter((to) => !answered.has(to))
    const late = firstFew([...new Set([...waiting.map(namespacedName), ...silent])])
    if (late === '') return null
    if (world.clock.nowMs() < untilMs) return `these pods do not serve yet: ${late}`
    await task.note(
      `late ${late}`,
      `${target}: migrate continued after ${patienceMs / 1000} s, although these pods do not serve yet: ${late}`,
    )
    return null
  }
  await waitForPods(world, target, { ...move, problem }, task)
}

/** Until the probe knows a pod's new address, it counts an outage. */
const followEveryMs = 250

/** Tells the probe where the node's pods are: before the work, while it goes on, and once after it. */
async function followMeanwhile(
  world: World,
  target: string,
  task: TaskContext,
  work: () => Promise<void>,
): Promise<void> {
  const tellProbe = async () => world.probe.follow(task.runId, await world.look([], [target]), target)
  // The pods move, even if that is not measured.
  const follow = async () => task.signal.aborted || (await tellProbe().catch(nullIfFailed))
  const over = new AbortController()
  const keepFollowing = async () => {
    do {
      // The end of the work ends the pause too.
      await world.clock.sleep(followEveryMs, over.signal).catch(() => undefined)
      await follow()
    } while (!over.signal.aborted && !task.signal.aborted)
  }
  // Alone: the first time it reads other nodes, and a look of the work at the same time would overwrite what it has read.
  await follow()
  await allEnded([work().finally(() => over.abort()), keepFollowing()])
}

/** Waits for containerd and the API, because K3s may have started only a moment ago. Without the API's pods there are no turns. */
async function readPods(world: World, target: string, task: TaskContext): Promise<Facts> {
  const read = () => world.look(['sandboxes', 'kube', 'cni', 'netfilter'], [target])
  let facts = await read()
  const problem = async () => {
    if (unreadProblem(facts, target) !== null) facts = await read()
    return unreadProblem(facts, target)
  }
  await waitFor(world, task, `the list of pods on ${target}`, problem, 500)
  return facts
}

/** Waits until `problem` returns null. Meanwhile the probe that measures the outage gets the pods' new addresses. */
export async function waitForPods(
  world: World,
  target: string,
  { reads, problem }: { reads: PodMove['reads']; problem(facts: Facts): string | null | Promise<string | null> },
  task: TaskContext,
): Promise<void> {
  const look = async () => problem(await world.look(reads, [target]))
  await followMeanwhile(world, target, task, () => waitFor(world, task, `the pods of ${target}`, look, 500))
}
