/**
 * Holds new pods back on all nodes, and releases each once the nodes that must know it do. All tasks of a run share one hold.
 * It sends nothing while no task is at work. The nodes' side is node-program/internal/handover/hold.go.
 */
import { ReconnectedError } from '../../access/ssh/errors.ts'
import { duration } from '../../base/duration.ts'
import { MigrateError } from '../../base/errors.ts'
import { within } from '../../base/within.ts'
import type { TaskContext } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { briefMs, tryToRead } from '../../model/steps/briefly.ts'
import type { World } from '../../model/steps/world.ts'
import { NoKeeperError, tell } from '../in-place/program.ts'
import type { Given, HeldPod } from '../in-place/requests.ts'
import { nodesThatMustKnow } from './must-know.ts'
import { type Pause, RolloutPause } from './rollout-pause.ts'

/** A pod waits so long for a release when no task is at work: between two steps, or when migrate has died. */
const leaseMs = 15_000
/** A node on which no pod waits answers only after this time. A command of 15 s would be shown as slow. */
const idleMs = 10_000
export const timeoutMs = 10_000
/** Between two questions to an agent that does not know a pod, and between two tries of a node that has failed. */
const pauseMs = 500
/** No more pods of one node are looked after at a time. */
const mostHeld = 250

interface Waiting extends HeldPod {
  /** By node. An agent that knew a pod once still does: it reads the API before it replaces its tables. */
  identities: Map<string, number>
  /** They hold nobody up. If they are down, their pods are lost anyway. */
  silent: Set<string>
  /** By node: since when it has been asked without showing a working agent and K3s. */
  doubts: Map<string, number>
  /** Whether it is the new pod of a rollout. null: not known yet. */
  isSuccessor: boolean | null
  /** The pause of rollouts in which it came. No later one holds it. */
  pause: Pause | null
}

export class Hold {
  /** Measured on the nodes, from containerd's first call of a plugin. */
  longest = { ms: 0, node: '' }
  /** The nodes that failed to hold or to answer, and why. */
  readonly failed = new Map<string, string>()

  private readonly world: World
  private readonly rollouts: RolloutPause
  private kube: Facts['kube']
  private mustKnow: ReturnType<typeof nodesThatMustKnow> | null = null
  private nodes: readonly string[] = []
  private isRollback = false
  /** The nodes that failed to hold in a rollback. It does not try them again. */
  private readonly givenUp = new Set<string>()
  /** In a rollback: those that were well when the present tasks began. During a restart of K3s, they look sick for a while. */
  private readonly trusted = new Set<string>()
  private readonly tasks = new Set<{ signal: AbortSignal }>()
  /** An error that is no node's fault. */
  private fault: { error: unknown } | null = null
  /** By node: resolves when it holds pods. */
  private readonly serving = new Map<string, Promise<void>>()
  /** By node: the pods for the next question to its agent, and when it has answered all. */
  private readonly asking = new Map<string, { pods: Set<Waiting>; done: Promise<void> }>()
  /** By `node/namespace`: the question to the API that is on its way. */
  private readonly classifying = new Map<string, Promise<void>>()
  private readonly askedMs = new Map<string, number>()

  constructor(world: World, kube: Facts['kube']) {
    this.world = world
    this.rollouts = new RolloutPause(world)
    this.kube = kube
  }

  get areRolloutsPaused(): boolean {
    return this.isActive && this.rollouts.current !== null
  }

  /** Until `resumeRollouts`, or until no task is at work. */
  async pauseRollouts(task: TaskContext): Promise<void> {
    await this.updateFacts()
    await this.rollouts.begin(this.kube.services, task)
  }

  resumeRollouts(): void {
    this.rollouts.end()
  }

  /** Pods are held before the work begins. */
  async during<Result>(nodes: readonly string[], task: TaskContext, work: () => Promise<Result>): Promise<Result> {
    const own = { signal: task.signal }
    this.isRollback = task.isRollback === true
    this.nodes = nodes.filter((node) => !this.givenUp.has(node))
    const isFirst = this.tasks.size === 0
    if (isFirst) this.trusted.clear()
    this.tasks.add(own)
    try {
      await this.updateFacts()
      await Promise.all(
        this.nodes.map(async (node) => {
          const [begun] = await Promise.all([
            tryToRead(this.world, task, this.serving.get(node) ?? this.begin(node)),
            this.isRollback && isFirst && this.trustIfWell(node, task),
          ])
          if ('why' in begun) this.giveUp(node, begun.why)
        }),
      )
      const result = await work()
      if (this.fault !== null) throw this.fault.error
      return result
    } finally {
      this.tasks.delete(own)
    }
  }

  /** For when every agent knows all pods. */
  async lift(task: TaskContext): Promise<void> {
    if (this.isActive) return
    const lifted = this.nodes.map((node) => this.request(node, { forMs: 0, waitMs: 0, released: [] }))
    await tryToRead(this.world, task, Promise.all(lifted))
    // Their requests have ended, and must not be taken for a hold.
    this.serving.clear()
  }

  private async trustIfWell(node: string, task: TaskContext): Promise<void> {
    const read = await tryToRead(this.world, task, tell(this.world, node, 'identify', { addresses: [] }, timeoutMs))
    if ('answer' in read && read.answer.isBuilt && this.isReady(node)) this.trusted.add(node)
  }

  private isReady(node: string): boolean {
    return !this.kube.nodes.some(({ name, ready }) => name === node && !ready)
  }

  /** Pods that wait there start when the lease ends. */
  private giveUp(node: string, why: string): void {
    this.failed.set(node, why)
    this.givenUp.add(node)
    this.nodes = this.nodes.filter((other) => other !== node)
  }

  private get isActive(): boolean {
    return this.fault === null && this.tasks.values().some(({ signal }) => !signal.aborted)
  }

  /** Takes what the tasks have read last. The API is away while the only server restarts. */
  private async updateFacts(): Promise<void> {
    const { kube } = await this.world.look([], [])
    if (!kube.reachable || kube === this.kube) return
    this.kube = kube
    this.mustKnow = null
  }

  private inBackground(work: Promise<void>): Promise<void> {
    return work.catch((error: unknown) => {
      this.fault ??= { error }
    })
  }

  /** null: the node gave no answer, also not to a second try. A try that ends because a guard's step reconnects does not count. */
  private async answerOf<Answer>(node: string, ask: () => Promise<Answer>): Promise<Answer | null> {
    for (let failures = 0; ;) {
      try {
        return await ask()
      } catch (error) {
        if (!(error instanceof MigrateError)) throw error
        if (!this.isActive) return null
        if (error instanceof ReconnectedError || ++failures < 2) continue
        // The rollback has removed the keeper there, so no Cilium has to know a new pod.
        if (!(this.isRollback && error instanceof NoKeeperError)) this.failed.set(node, error.message)
        return null
      }
    }
  }

  /** @returns the pods that wait */
  private async request(node: string, given: Given<'hold'>): Promise<HeldPod[] | null> {
    const answer = await this.answerOf(node, () => tell(this.world, node, 'hold', given, given.waitMs + timeoutMs))
    const why = this.failed.get(node)
    if (answer === null && this.isRollback && why !== undefined) this.giveUp(node, why)
    if (answer === null) return null
    if (answer.longestWaitMs > this.longest.ms) this.longest = { ms: answer.longestWaitMs, node }
    return answer.waiting.slice(0, mostHeld)
  }

  private begin(node: string): Promise<void> {
    const { promise: begun, resolve } = Promise.withResolvers<void>()
    this.serving.set(node, begun)
    void this.inBackground(this.serve(node, begun, resolve)).finally(resolve)
    return begun
  }

  /** A request that waits on its node outlasts the task, so the next task usually finds this loop still running. */
  private async serve(node: string, own: Promise<void>, hasBegun: () => void): Promise<void> {
    let [pods, released, waitMs]: [Waiting[], string[], number] = [[], [], 0]
    const isOwn = () => this.serving.get(node) === own
    try {
      for (; this.isActive && isOwn() && this.nodes.includes(node); waitMs = idleMs) {
        const waiting = await this.request(node, { forMs: leaseMs, waitMs, released })
        hasBegun()
        const before = new Map(pods.map((pod) => [pod.address, pod]))
        pods = (waiting ?? pods).map((pod) => before.get(pod.address) ?? this.arrived(pod))
        if (waiting?.length === 0) {
          released = []
          continue
        }
        const pause = this.world.clock.sleep(pauseMs)
        released = await this.known(node, pods)
        if (released.length === 0 || waiting === null) await pause
      }
    } finally {
      if (isOwn()) this.serving.delete(node)
    }
  }

  private arrived(pod: HeldPod): Waiting {
    const pause = this.rollouts.current
    return { ...pod, identities: new Map(), silent: new Set(), doubts: new Map(), isSuccessor: null, pause }
  }

  private classify(home: string, namespace: string, pods: readonly Waiting[]): Promise<void> {
    const place = `${home}/${namespace}`
    const ask = async () => {
      const answer = await this.rollouts.isSuccessorAt(home, namespace, this.kube.services, pods[0]?.pause ?? null)
      for (const pod of pods) pod.isSuccessor = answer
    }
    const asked = this.classifying.get(place) ?? this.inBackground(ask()).finally(() => this.classifying.delete(place))
    this.classifying.set(place, asked)
    return asked
  }

  private isPaused({ isSuccessor, pause }: Waiting): boolean {
    return isSuccessor !== false && pause !== null && pause === this.rollouts.current
  }

  /** An agent that is behind may still have the address as that of a pod which has ended, so all must name one identity. */
  private unaware(home: string, pod: Waiting): string[] {
    if (pod.silent.has(home)) return []
    const identity = pod.identities.get(home)
    // The others learn of the pod from its own agent.
    if (identity === undefined) return [home]
    this.mustKnow ??= nodesThatMustKnow(this.kube)
    const needed = this.mustKnow(pod)
    // An agent that knows the new pod of a rollout will also see its old pod end.
    const needsAll = pod.isSuccessor !== false || !this.kube.reachable
    return this.nodes.filter(
      (node) => (needsAll || needed.has(node)) && !pod.silent.has(node) && pod.identities.get(node) !== identity,
    )
  }

  /** A slow agent delays only the pods that wait for it. @returns the addresses of those that may start */
  private async known(home: string, all: readonly Waiting[]): Promise<string[]> {
    const briefly = (answers: Promise<void>[]) => within(this.world.clock, 2 * pauseMs, Promise.all(answers))
    await this.updateFacts()
    const unclassified = Map.groupBy(
      all.filter(({ isSuccessor }) => isSuccessor === null),
      ({ namespace }) => namespace,
    )
    await briefly([...unclassified].map(([namespace, pods]) => this.classify(home, namespace, pods)))
    const pods = all.filter((pod) => !this.isPaused(pod))
    const askAll = (nodesOf: (pod: Waiting) => string[]) =>
      briefly(pods.flatMap((pod) => nodesOf(pod).map((node) => this.ask(node, pod))))
    // Every time, because a pod's identity changes with its labels.
    await askAll(() => [home])
    await askAll((pod) => this.unaware(home, pod).filter((node) => node !== home))
    if (this.isRollback) for (const pod of pods) this.passOverSick(pod)
    return pods.filter((pod) => this.unaware(home, pod).length === 0).map(({ address }) => address)
  }

  private passOverSick(pod: Waiting): void {
    for (const [node, sinceMs] of pod.doubts) {
      if (this.trusted.has(node) || this.world.clock.nowMs() - sinceMs < briefMs) continue
      pod.silent.add(node)
      this.failed.set(node, `its Cilium agent or its K3s was not ready for ${duration(briefMs)}`)
    }
  }

  /** One question at a time to each agent, for the pods of all nodes. */
  private ask(node: string, pod: Waiting): Promise<void> {
    if (!pod.doubts.has(node)) pod.doubts.set(node, this.world.clock.nowMs())
    const running = this.asking.get(node)
    if (running !== undefined) {
      running.pods.add(pod)
      return running.done
    }
    const pods = new Set([pod])
    // It begins when the caller has named its other pods.
    const done = this.inBackground(Promise.resolve().then(() => this.identify(node, pods)))
    this.asking.set(node, { pods, done })
    return done
  }

  private async identify(node: string, queue: Set<Waiting>): Promise<void> {
    const { clock } = this.world
    try {
      while (queue.size > 0) {
        const earlyMs = (this.askedMs.get(node) ?? 0) + pauseMs - clock.nowMs()
        if (earlyMs > 0) await clock.sleep(earlyMs)
        if (!this.isActive) return
        this.askedMs.set(node, clock.nowMs())
        const pods = [...queue]
        queue.clear()
        const given = { addresses: pods.map(({ address }) => address) }
        const answer = await this.answerOf(node, () => tell(this.world, node, 'identify', given, timeoutMs))
        const isWell = answer?.isBuilt && this.isReady(node)
        for (const [at, pod] of pods.entries()) {
          if (isWell || answer?.identities[at]) pod.doubts.delete(node)
          const identity = answer?.identities[at]
          if (answer === null) pod.silent.add(node)
          else if (identity) pod.identities.set(node, identity)
        }
      }
    } finally {
      this.asking.delete(node)
    }
  }
}
