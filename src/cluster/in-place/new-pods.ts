/**
 * Other nodes learn of a new pod from the API, and their policies refuse it until then. So while K3s or Cilium's agents
 * restart, our CNI plugin holds each new pod back until every agent knows it: node-program/internal/handover/hold.go.
 */
import semver from 'semver'
import { MigrateError } from '../../base/errors.ts'
import type { Finding, TaskContext } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import { about, firstFew } from '../steps/finding.ts'
import type { ChangeBody } from '../steps/step.ts'
import { waitFor } from '../steps/wait-for.ts'
import type { World } from '../steps/world.ts'
import { handoverOf } from './facts.ts'
import { tell } from './program.ts'

/**
 * A hold outlasts its step by this long: an agent may watch the API again only so late, and the next step lets pods go that
 * wait by then. It also ends the hold of a migrate that died.
 */
const holdMs = 60_000
const timeoutMs = 10_000
/** No more addresses are asked for at a time. */
const mostHeld = 250
const pauseMs = { idle: 1_000, whilePodsWait: 500 }

const hasPolicies = ({ policies, cilium }: Facts['kube']): boolean =>
  policies.length + (cilium.policies?.length ?? 0) > 0

export function newPodsHeld({ kube }: Facts): Finding[] {
  // Facts of an earlier release do not name the runtime.
  if (!hasPolicies(kube) || kube.nodes.some(({ runtime }) => runtime === undefined)) return []
  const here = about('new-pods-held', 'in the commit, no policy refuses a pod for being new')
  // An agent with its final values leaves our plugin out. Only containerd 2.1 and later adds it again.
  const old = kube.nodes.filter(({ runtime }) => semver.lt(semver.coerce(runtime) ?? '0.0.0', '2.1.0'))
  if (old.length === 0 || kube.nodes.length < 2)
    return [here.fine('it waits until all nodes know it. That can take a minute')]
  return [
    here.warns(
      `containerd on ${firstFew(old.map(({ name }) => name))} is older than 2.1. During the step cilium-alone, policies of other nodes may refuse a pod that starts there, for half a minute`,
      'update K3s first, or hold your deployments during that step',
    ),
  ]
}

interface Hold {
  world: World
  task: TaskContext
  /** Those with a keeper. A node that has joined may have none yet. */
  nodes: readonly string[]
}

/** The answers of the nodes. One that gives none holds nobody up: its pods are lost anyway, if it is down. */
async function askAll<Answer>({ task, nodes }: Hold, ask: (node: string) => Promise<Answer>): Promise<Answer[]> {
  const answers = nodes.map(async (node) => {
    try {
      return [await ask(node)]
    } catch (error) {
      if (!(error instanceof MigrateError)) throw error
      await task.note(`not held ${node}`, `new pods may have started before ${node} knew them: ${error.message}`)
      return []
    }
  })
  return (await Promise.all(answers)).flat()
}

/** @returns the addresses of the pods that still wait */
async function renew(hold: Hold, released: string[]): Promise<string[]> {
  const answers = await askAll(hold, (node) => tell(hold.world, node, 'hold', { forMs: holdMs, released }, timeoutMs))
  return answers.flatMap(({ waiting }) => waiting).slice(0, mostHeld)
}

const identify = (hold: Hold, addresses: string[]) =>
  askAll(hold, (node) => tell(hold.world, node, 'identify', { addresses }, timeoutMs))

/** An agent that is behind may still have an address as that of a pod which has ended. */
const knownToAll = (addresses: readonly string[], answers: readonly { identities: number[] }[]): string[] =>
  addresses.filter((_address, at) =>
    answers.every(({ identities }) => identities[at] && identities[at] === answers[0]?.identities[at]),
  )

async function releaseKnown(hold: Hold, first: string[], over: AbortSignal): Promise<void> {
  for (let waiting = first; !over.aborted; ) {
    const known = waiting.length === 0 ? [] : knownToAll(waiting, await identify(hold, waiting))
    if (known.length > 0) await hold.task.note('pods held', 'new pods were held back until all nodes knew them')
    else await hold.world.clock.sleep(waiting.length > 0 ? pauseMs.whilePodsWait : pauseMs.idle, over).catch(() => {})
    waiting = await renew(hold, known)
  }
}

/** null: no policy could refuse a pod. */
async function holdFor(world: World, task: TaskContext): Promise<Hold | null> {
  const up = world.nodes.names.filter((node) => !task.down?.includes(node))
  const facts = await world.look(['kube', 'handover'], up)
  if (facts.kube.reachable && !hasPolicies(facts.kube)) return null
  return { world, task, nodes: up.filter((node) => handoverOf(facts, node) !== null) }
}

/** Read once for a task, before it takes the API down. */
const holds = new WeakMap<TaskContext, Hold | null>()

async function whileHolding(hold: Hold, work: () => Promise<void>): Promise<void> {
  const over = new AbortController()
  const releasing = releaseKnown(hold, await renew(hold, []), AbortSignal.any([over.signal, hold.task.signal]))
  const ends = await Promise.allSettled([work().finally(() => over.abort()), releasing])
  for (const end of ends) if (end.status === 'rejected') throw end.reason
}

/** An agent is ready before its programs are, and the hold ends with the keeper. One that takes longer has another reason. */
function untilBuilt(hold: Hold): Promise<void> {
  const { world, task } = hold
  const untilMs = world.clock.nowMs() + holdMs
  return waitFor(world, task, "Cilium's agents", async () => {
    const building = (await identify(hold, [])).filter(({ isBuilt }) => !isBuilt).length
    return building === 0 || world.clock.nowMs() > untilMs ? null : `${building} still load their programs`
  })
}

/** The step, with new pods held back while it restarts something, also in a rollback. */
export function holdingNewPods<Step extends ChangeBody>(step: Step, restarts: 'K3s' | 'agents'): Step {
  const { apply, verify, undo, actsOnlyOnRollback } = step.operation
  const holding =
    (effect: typeof apply, isLast = true): typeof apply =>
    async (world, target, change, task) => {
      if (!holds.has(task)) holds.set(task, await holdFor(world, task))
      const hold = holds.get(task)
      if (!hold) return await effect(world, target, change, task)
      await whileHolding(hold, async () => {
        await effect(world, target, change, task)
        if (isLast && restarts === 'agents') await untilBuilt(hold)
      })
    }
  const operation = {
    ...step.operation,
    ...(!actsOnlyOnRollback && { apply: holding(apply, false), verify: holding(verify) }),
    ...('run' in undo && { undo: { ...undo, run: holding(undo.run) } }),
  }
  const risk = `${step.risk}. With NetworkPolicies, a new pod waits until all nodes know it`
  return { ...step, operation, ...(!actsOnlyOnRollback && { risk }) }
}
