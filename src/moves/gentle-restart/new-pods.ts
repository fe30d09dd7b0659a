/**
 * Other nodes learn of a new pod from the API, and their policies refuse it until then. So while K3s or Cilium's agents
 * restart, our CNI plugin holds each new pod back: hold.ts.
 */
import type { KubeFacts, KubePod } from '../../access/kube/facts.ts'
import { duration } from '../../base/duration.ts'
import type { TaskContext } from '../../engine/model.ts'
import type { JournalEntry } from '../../engine/records.ts'
import { briefMs, tryToRead } from '../../model/steps/briefly.ts'
import type { ChangeBody } from '../../model/steps/step.ts'
import { waitFor } from '../../model/steps/wait-for.ts'
import type { World } from '../../model/steps/world.ts'
import { handoverOf } from '../in-place/facts.ts'
import { tell } from '../in-place/program.ts'
import { Hold, timeoutMs } from './hold.ts'
import { successors } from './rollouts.ts'

/** An agent that takes longer to load its programs has another reason. */
const buildMs = 60_000
/** The limit is in node-program/internal/handover/held.go. */
const delays = 'new pods in the commit, for about one restart; at most 2 min'

const waitKey = /^new pods waited (\d+) /

/** The longest wait of a new pod that these entries have noted, in ms. null: none. */
export function longestPodWaitMs(journal: readonly JournalEntry[]): number | null {
  const waits = journal.flatMap((entry) => (entry.kind === 'noted' ? (waitKey.exec(entry.key)?.[1] ?? []) : []))
  return waits.length === 0 ? null : Math.max(...waits.map(Number))
}

interface Shared {
  hold: Hold
  /** The longest wait that is in the journal. */
  notedMs: number
}

const shared = new WeakMap<World, Shared>()

/** The facts without the new pods of paused rollouts. Those get no address before the restart is over. */
export function withoutPausedPods(world: World, kube: KubeFacts): KubeFacts {
  if (!shared.get(world)?.hold.areRolloutsPaused) return kube
  const paused = new Set(successors(kube))
  return { ...kube, pods: kube.pods.filter((pod) => !paused.has(pod)) }
}

/** Nor with the pods that wait beside them: a node tells the pods that it holds apart only by their namespaces. */
export function withoutHeldPods(world: World, kube: KubeFacts): KubeFacts {
  if (!shared.get(world)?.hold.areRolloutsPaused) return kube
  const placeOf = ({ node, namespace }: KubePod) => `${node}/${namespace}`
  const places = new Set(successors(kube).map(placeOf))
  return { ...kube, pods: kube.pods.filter((pod) => pod.ip !== null || !places.has(placeOf(pod))) }
}

const noteNotHeld = (task: TaskContext, node: string, why: string): Promise<void> =>
  task.note(`not held ${node}`, `new pods may have started before ${node} knew them: ${why}`)

async function noteWaits(world: World, all: Shared, task: TaskContext): Promise<void> {
  const { failed, longest } = all.hold
  for (const [node, why] of failed) await noteNotHeld(task, node, why)
  if (longest.ms <= all.notedMs) return
  all.notedMs = longest.ms
  await task.note(
    `new pods waited ${longest.ms} ${world.clock.nowMs()}`,
    `a new pod on ${longest.node} waited ${duration(longest.ms)} for its network, the longest so far`,
  )
}

/** An agent is ready before its programs are, and the hold ends with this step. */
function untilBuilt(world: World, nodes: readonly string[], task: TaskContext): Promise<void> {
  const untilMs = world.clock.nowMs() + (task.isRollback ? briefMs : buildMs)
  const building = new Set(nodes)
  const look = async (node: string) => {
    const read = await tryToRead(world, task, tell(world, node, 'identify', { addresses: [] }, timeoutMs))
    // The hold names a node that does not answer.
    if ('answer' in read && !read.answer.isBuilt) return
    building.delete(node)
  }
  return waitFor(world, task, "Cilium's agents", async () => {
    await Promise.all([...building].map(look))
    return building.size === 0 || world.clock.nowMs() > untilMs ? null : `${building.size} still load their programs`
  })
}

/** Reads the API too, which the hold needs. A node that has joined may have no keeper yet. */
async function nodesWithKeeper(world: World, nodes: readonly string[], task: TaskContext): Promise<string[]> {
  const found = await Promise.all(
    nodes.map(async (node) => {
      const read = await tryToRead(world, task, world.look(['handover'], [node]))
      if ('answer' in read) return handoverOf(read.answer, node) === null ? [] : [node]
      await noteNotHeld(task, node, read.why)
      return []
    }),
  )
  await tryToRead(world, task, world.look(['kube'], []))
  return found.flat()
}

/** The step, with new pods held back while it restarts something, also in a rollback. */
export function holdingNewPods<Step extends ChangeBody>(step: Step, restarts: 'K3s' | 'agents'): Step {
  const { apply, verify, undo, actsOnlyOnRollback } = step.operation
  /** Read once for all tasks of the step, before one takes the API down. */
  const sightings = new WeakMap<World, Promise<string[]>>()

  async function holding<Result>(
    world: World,
    task: TaskContext,
    work: (hold: Hold) => Promise<Result>,
    isLast = false,
  ) {
    const up = world.nodes.names.filter((node) => !task.down?.includes(node))
    const sighting = sightings.getOrInsertComputed(world, () => nodesWithKeeper(world, up, task))
    const nodes = (await sighting).filter((node) => up.includes(node))
    const { kube } = await world.look([], [])
    const all = shared.getOrInsertComputed(world, () => ({ hold: new Hold(world, kube), notedMs: 0 }))
    const endsHold = isLast && restarts === 'agents'
    if (restarts === 'agents') all.hold.resumeRollouts()
    try {
      const result = await all.hold.during(nodes, task, async () => {
        const result = await work(all.hold)
        if (endsHold) await untilBuilt(world, nodes, task)
        return result
      })
      if (endsHold) await all.hold.lift(task)
      return result
    } finally {
      if (!task.signal.aborted) await noteWaits(world, all, task)
    }
  }
  const held =
    (effect: typeof apply, isLast: boolean): typeof apply =>
    (world, target, change, task) =>
      holding(world, task, () => effect(world, target, change, task), isLast)
  const operation = {
    ...step.operation,
    ...(!actsOnlyOnRollback && { apply: held(apply, false), verify: held(verify, true) }),
    ...('run' in undo && { undo: { ...undo, run: held(undo.run, true) } }),
  }
  const { waves } = step
  const heldWaves: typeof waves = waves && {
    ...waves,
    next: (world, progress, task) =>
      holding(world, task, async (hold) => {
        hold.resumeRollouts()
        const wave = await waves.next(world, progress, task)
        await hold.pauseRollouts(task)
        return wave
      }),
  }
  return { ...step, operation, ...(heldWaves && { waves: heldWaves }), ...(!actsOnlyOnRollback && { delays }) }
}
