/**
 * The one loop that gives every node the values of Cilium's release: it reads which nodes differ, restarts the next of them, and
 * reads again. A stage and its undo only set other values first.
 */
import type { KubePod } from '../../access/kube/facts.ts'
import { readPods } from '../../access/kube/read.ts'
import type { underGuard } from '../../changes/guard/under-guard.ts'
import { deleteAgents, recreateAgents } from '../../changes/release/agents-restarted.ts'
import { isEnvoy, startWatch } from '../../changes/release/start-watch.ts'
import { type TaskContext, toDo, type Waves } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { firstFew } from '../../model/steps/finding.ts'
import { readTogether, together } from '../../model/steps/shared-reads.ts'
import { minutes } from '../../model/steps/step.ts'
import { HopelessError, waitFor } from '../../model/steps/wait-for.ts'
import { readKube, type World } from '../../model/steps/world.ts'
import { type Outdated, readOutdated } from './outdated.ts'

export interface RollOut {
  /** Of the inventory. Default: all. */
  nodes?: readonly string[]
  /** Whether the nodes that the inventory lacks follow them. Default: yes. */
  withJoined?: boolean
  /** null: all at once. */
  waves: Waves<Facts, World> | null
  /** Gives each wave guards of its own, so that a failure concerns no other node. Absent: the caller has the guards. */
  under?: typeof underGuard
  /** Called when the last outdated agents are deleted, and the new ones still start. */
  whenLastDeleted?: () => void
}

export const agentScope = { agent: true, tables: [] }

/**
 * No node restarts twice, so the loop also ends where a node can't show its values, or has settings of its own.
 * @returns the nodes on which it has restarted something
 */
export async function rollOut(
  world: World,
  task: TaskContext,
  { nodes = world.nodes.names, withJoined = true, waves, under, whenLastDeleted }: RollOut,
): Promise<string[]> {
  const [listed, wanted, restarted] = [new Set(world.nodes.names), new Set(nodes), new Set<string>()]
  const isWanted = (node: string) => !restarted.has(node) && (listed.has(node) ? wanted.has(node) : withJoined)
  const isRollback = task.isRollback === true
  let last: string[] | undefined
  while (withJoined || restarted.size < wanted.size) {
    const outdated = await readOutdated(world, task, isWanted)
    if (outdated.length === 0) break
    // No guard protects a node that has joined, so it waits until the values have worked on all others.
    const ours = outdated.filter(({ node }) => listed.has(node))
    const left = ours.length > 0 && waves !== null ? ours : outdated
    const progress = {
      left: namesOf(left),
      begun: namesOf(left.filter(({ isDown }) => isDown)),
      doneCount: isRollback ? restarted.size : wanted.size - ours.length,
      isRollback,
      ...(last && { last }),
    }
    const chosen = new Set(waves ? await waves.next(world, progress, task) : progress.left)
    task.signal.throwIfAborted()
    const wave = left.filter(({ node }) => chosen.has(node))
    const [own, joined] = [wave.filter(({ node }) => listed.has(node)), wave.filter(({ node }) => !listed.has(node))]
    const work = async (within: TaskContext) => {
      const old = await deleteOnJoined(world, joined)
      await restart(world, own, within, wave.length === outdated.length ? whenLastDeleted : undefined)
      await joinedAreBack(world, namesOf(joined), old, within)
    }
    last = namesOf(own)
    await (under ? under(world, last, agentScope, task, work) : work(task))
    for (const node of chosen) restarted.add(node)
  }
  return [...restarted]
}

const namesOf = (some: readonly Outdated[]): string[] => some.map(({ node }) => node)
const isOn = (nodes: readonly string[]) => (pod: KubePod) => pod.node !== null && nodes.includes(pod.node)
const isAgent = ({ labels }: KubePod): boolean => labels['k8s-app'] === 'cilium'

/** Envoy gets its configuration from its node's agent, so both restart together. */
async function restart(
  world: World,
  wave: readonly Outdated[],
  task: TaskContext,
  whenDeleted?: () => void,
): Promise<void> {
  if (wave.length === 0) return
  const list = () => readTogether(world, task, 'system pods', () => readPods(world.kube, 'kube-system'))
  const envoys = (await list()).filter(isEnvoy).filter(isOn(namesOf(wave)))
  const old = envoys.filter(isOn(namesOf(wave.filter(({ needsEnvoy }) => needsEnvoy))))
  const oldNames = old.map(({ name }) => name)
  await deleteAgents(world, oldNames)
  const agents = namesOf(wave.filter(({ needsAgent }) => needsAgent))
  if (agents.length > 0) await recreateAgents(world, agents, task, whenDeleted)

  // Also an Envoy that the stage has just added must start, before the next node depends on one.
  const awaited = task.isRollback ? old : envoys.filter((pod) => old.includes(pod) || !pod.terminating)
  const nodes = awaited.flatMap(({ node }) => node ?? [])
  if (nodes.length === 0) return
  const watch = startWatch(world, task)
  await waitFor(world, task, `Envoy on ${firstFew(nodes)}`, async () => {
    const fresh = (await list()).filter((pod) => isEnvoy(pod) && isOn(nodes)(pod) && !oldNames.includes(pod.name))
    const late = nodes.filter((node) => !fresh.some((pod) => pod.node === node && pod.ready))
    if (late.length === 0) return null
    await watch(fresh)
    return fresh.find(({ ready }) => !ready)?.waiting ?? `no new pod is ready on ${firstFew(late)}`
  })
}

/** A kubelet that is away ends its pods when it is back. @returns their names */
async function deleteOnJoined(world: World, wave: readonly Outdated[]): Promise<string[]> {
  if (wave.length === 0) return []
  const isOld = (pod: KubePod) =>
    wave.some(({ node, needsEnvoy }) => node === pod.node && (isAgent(pod) || (needsEnvoy && isEnvoy(pod))))
  const old = (await readPods(world.kube, 'kube-system')).filter(isOld).map(({ name }) => name)
  await deleteAgents(world, old)
  return old
}

/** If the agent of a new node does not get ready, a run stops. A rollback notes that, and continues. */
async function joinedAreBack(world: World, nodes: readonly string[], old: readonly string[], task: TaskContext) {
  if (nodes.length === 0) return
  let late = nodes
  try {
    const what = `a new agent on ${firstFew(nodes)}, which joined the cluster after the plan was made`
    await waitFor(world, { ...task, patienceMs: minutes(task.isRollback ? 1 : 3) }, what, async () => {
      const kube = await readKube(together(world, task))
      const fresh = kube.cilium.agents.filter(({ name, ready }) => ready && !old.includes(name))
      late = kube.nodes
        .map(({ name }) => name)
        .filter((name) => nodes.includes(name) && !fresh.some(({ node }) => node === name))
      return late.length === 0 ? null : `no new agent is ready on ${firstFew(late)}`
    })
  } catch (error) {
    if (!(error instanceof HopelessError)) throw error
    if (!task.isRollback) {
      error.context.next = `repair ${firstFew(late)}, or delete it from the cluster: kubectl delete node ${late[0]}`
      throw error
    }
    for (const node of late)
      await task.note(
        `${toDo}agent of ${node} ${old}`,
        `${node} has joined the cluster, and has no ready Cilium agent. Repair that node. Its next agent will have the former values`,
      )
  }
}
