import { z } from 'zod'
import { BlockedError, FailedError, messageOf } from '../base/errors.ts'
import { within } from '../base/within.ts'
import { allEnded } from './all-ended.ts'
import { faultPoint } from './fault-point.ts'
import { Attempts, momentMs } from './lock-attempts.ts'
import type { Clock, Target } from './model.ts'

/** Who holds a lock. It is written into the lock, so that others can see it. Nothing in it is secret. */
export type LockOwner = z.infer<typeof lockOwnerSchema>

/** A lock as files, Leases and nodes hold it. Not strict: the lock of a later release must hold too. */
export const lockOwnerSchema = z.object({
  /** Names this one lock. `--break-lock` needs it, so that nobody breaks another lock by accident. */
  nonce: z.string().min(1),
  runId: z.string(),
  cluster: z.string(),
  /** "alice" */
  user: z.string(),
  host: z.string(),
  pid: z.int(),
  /** The boot of `host` in which the process started. */
  bootId: z.string(),
  /** When the process started, as /proc counts since that boot. Absent without /proc, and in locks of older versions. */
  startTicks: z.int().exactOptional(),
  /** ISO time. */
  since: z.string(),
  /** The run that this one has taken over. */
  succeeds: z.string().exactOptional(),
})

/** One place that holds a lock: a local file, a folder on a node, a Lease. */
export interface LockPlace {
  /** For messages: "node a", "lease kube-system/cni-migrate". */
  readonly name: string
  /** True: a run may start without this lock when the place does not answer. The operator sees which. */
  readonly mayBeUnreachable?: boolean
  /** The node that holds it. Its lock is taken before the node is changed, even when it did not answer at first. */
  readonly target?: Target
  /** Atomic. 'taken', or who holds it, which may be `owner` itself. Throws when the place does not answer. */
  acquire(owner: LockOwner): Promise<'taken' | LockOwner>
  /** Swaps the lock with this nonce for that of `owner`, so that a crash leaves one of them. false: it has changed nothing. */
  swap?(nonce: string, owner: LockOwner): Promise<boolean>
  /** Removes the lock with this nonce. Does nothing when there is another one or none. */
  release(nonce: string): Promise<void>
  inspect(): Promise<LockOwner | null>
}

export interface LockOptions {
  /** They are locked in this order, up to the first that has a target and answers. Then all others at once. */
  places: readonly LockPlace[]
  owner: LockOwner
  /** `--break-lock NONCE` */
  breakNonce?: string
  /**
   * Runs whose journals say that they have ended. Their locks are left only when a process died before it released
   * them.
   */
  endedRuns: ReadonlySet<string>
  /** Whether the process that took a lock may still run. Asked only about this run and ended runs. */
  mayBeAlive(owner: LockOwner): boolean
}

/**
 * Locks all places or none. The order matters: two operators who start at once meet at the first node. A lock that an
 * earlier process of the same run left is taken over. It stays even when another place refuses: that run is unfinished.
 * @param hurry one node is enough, and a place that is slow is not waited for: see `settle`. A connection to a node that is off
 * takes long to fail, and a rollback has no time for that
 * @throws BlockedError: someone else holds a lock. It says who, since when, for which run, and how to break the lock
 * @throws FailedError: a place that must answer did not
 */
export async function takeLocks(options: LockOptions, hurry?: Clock): Promise<HeldLocks> {
  const locks = new HeldLocks(options)
  try {
    await locks.takeAll(hurry)
  } catch (error) {
    await locks.giveUp()
    throw error
  }
  return locks
}

export class HeldLocks {
  /** The lock that an earlier process of this run had left. */
  tookOver: LockOwner | null = null
  /** May be a lock of this run too, when its process seemed to be alive. */
  broke: LockOwner | null = null
  readonly #options: LockOptions
  readonly #taken = new Set<LockPlace>()
  /** They had a lock of an earlier process of this run. */
  readonly #takenOver = new Set<LockPlace>()
  /** They did not answer, and a run may start without them. */
  readonly #skipped = new Set<LockPlace>()
  /** Nodes that did not answer in a hurry, although the run needs them. */
  readonly #down = new Map<LockPlace, FailedError>()
  readonly #brokenRuns = new Set<string>()
  readonly #attempts = new Attempts<LockPlace>()

  constructor(options: LockOptions) {
    this.#options = options
  }

  get nonce(): string {
    return this.#options.owner.nonce
  }

  /** Names of the locked places. */
  get places(): string[] {
    return namesOf(this.#inOrder(this.#taken))
  }

  /** Names of the places that did not answer, or not yet. */
  get unasked(): string[] {
    return namesOf(this.#notTaken())
  }

  /** Names of the places whose answer may still come. Only in a hurry. */
  get awaited(): string[] {
    return namesOf(this.#inOrder(new Set(this.#attempts.open())))
  }

  /** The nodes among `unasked`. */
  get unlocked(): Target[] {
    return this.#notTaken().flatMap(({ target }) => target ?? [])
  }

  /** Whether a place other than the first, which is this machine, had a lock of this run. */
  get wasKept(): boolean {
    return this.#options.places.slice(1).some((place) => this.#takenOver.has(place))
  }

  /** One place after the other up to the first node, and then the rest at once. */
  async takeAll(hurry: Clock | undefined): Promise<void> {
    const later: LockPlace[] = []
    for (const place of this.#options.places) {
      // A lock that is broken at one place decides about the places after it.
      if (this.#options.breakNonce === undefined && this.#firstNode()) later.push(place)
      else await this.#takeAtStart(place, hurry)
    }
    // All are waited for, so that none is locked after an error.
    await allEnded(later.map((place) => this.#takeAtStart(place, hurry)))
    if (hurry !== undefined && !this.#firstNode()) await this.#awaitOneNode(hurry)
  }

  /** After an error of `takeAll`. What was taken over stays: this run is unfinished, and keeps its cluster locked. */
  async giveUp(): Promise<void> {
    await this.#attempts.ended()
    await this.#release(this.#inOrder(this.#taken).filter((place) => !this.#takenOver.has(place)))
  }

  /** Asks one node. One that does not answer proves nothing. @throws BlockedError when somebody has broken the lock since */
  async mustHold(): Promise<void> {
    const place = this.#firstNode()
    const holder = await place?.inspect().catch((error: unknown) => {
      if (!(error instanceof FailedError)) throw error
    })
    if (place === undefined || holder === undefined || holder?.nonce === this.nonce) return
    if (holder !== null) throw heldBy(holder, place, this.#options)
    throw new BlockedError(`${place.name}: somebody has removed the lock of run ${this.#options.owner.runId}`, {
      code: 'locked',
      next: 'Find out who else works on this cluster. Then run: migrate resume',
    })
  }

  /**
   * Waits until each place is locked, or known not to answer.
   * @returns the nodes that a run needs and that do not answer, with why
   * @throws BlockedError as takeLocks
   */
  async settle(): Promise<ReadonlyMap<Target, FailedError>> {
    await this.#attempts.ended()
    this.#attempts.throwIfFailed()
    return new Map(
      this.#options.places.flatMap((place) => {
        const why = this.#down.get(place)
        return why === undefined || place.target === undefined ? [] : [[place.target, why] as const]
      }),
    )
  }

  /**
   * Locks those of these targets that did not answer before.
   * @param brokenRuns runs whose locks this run has broken: their locks are broken here too
   * @throws as takeLocks
   */
  async lockMissing(targets: readonly Target[], brokenRuns: Iterable<string>): Promise<void> {
    for (const run of brokenRuns) this.#brokenRuns.add(run)
    for (const place of [...this.#skipped, ...this.#down.keys()]) {
      if (place.target === undefined || !targets.includes(place.target)) continue
      await this.#take(place, false)
      this.#skipped.delete(place)
      this.#down.delete(place)
    }
  }

  /**
   * Releases the places that a run can do without, also of what earlier processes of this run left there. A rollback does that
   * before it counts as finished, so that it can be repeated if the API has just gone down.
   * @returns the refusals
   */
  async releaseOptional(): Promise<string[]> {
    const refusals = await this.#releaseLeftovers()
    for (const place of this.#inOrder(this.#taken).filter((one) => one.mayBeUnreachable && !isNode(one)))
      await place.release(this.nonce).then(
        () => this.#taken.delete(place),
        (error: unknown) => refusals.push(`${place.name}: ${messageOf(error)}`),
      )
    return refusals
  }

  async #releaseLeftovers(): Promise<string[]> {
    await this.#attempts.ended()
    return (await Promise.all([...this.#skipped].map((place) => releaseLeftover(place, this.#options)))).flat()
  }

  async release(): Promise<void> {
    await this.#releaseLeftovers()
    await this.#release(this.#inOrder(this.#taken))
  }

  #inOrder(some: { has(place: LockPlace): boolean }): LockPlace[] {
    return this.#options.places.filter((place) => some.has(place))
  }

  #notTaken(): LockPlace[] {
    return this.#options.places.filter((place) => !this.#taken.has(place))
  }

  #firstNode(): LockPlace | undefined {
    return this.#inOrder(this.#taken).find(isNode)
  }

  /** In a hurry, an attempt goes on after a moment while nobody waits for it. */
  async #takeAtStart(place: LockPlace, hurry: Clock | undefined): Promise<void> {
    const attempt = this.#take(place, place.mayBeUnreachable ?? false)
    if (hurry === undefined || !(isNode(place) || place.mayBeUnreachable)) return await attempt
    const unlessDown = attempt.catch((error: unknown) => {
      if (!isNode(place) || !isNoAnswer(error)) throw error
      this.#down.set(place, error)
    })
    await within(hurry, momentMs, this.#attempts.add(place, unlessDown))
    this.#attempts.throwIfFailed()
  }

  /** No node has answered within its moment. All may be waiting for a password. */
  async #awaitOneNode(clock: Clock): Promise<void> {
    await this.#attempts.until(() => this.#firstNode() !== undefined)
    await within(clock, momentMs, this.#attempts.ended())
    this.#attempts.throwIfFailed()
    const [first] = this.#inOrder(this.#down)
    if (first !== undefined && !this.#firstNode()) throw this.#down.get(first)
  }

  async #take(place: LockPlace, mayBeUnreachable: boolean): Promise<void> {
    const holder = await acquire(place, this.#options.owner, mayBeUnreachable)
    const isTaken =
      holder === 'taken' || (holder !== 'unreachable' && (await this.#replace(holder, place, mayBeUnreachable)))
    if (!isTaken) return void this.#skipped.add(place)
    this.#taken.add(place)
    faultPoint('lock.taken', place.name)
  }

  /**
   * Replaces a lock that an ended process has left, or that the operator breaks.
   * @returns false when a place that the run can do without refuses to give it up, as an API whose admission is broken
   * @throws BlockedError for any other lock
   */
  async #replace(holder: LockOwner, place: LockPlace, mayBeUnreachable: boolean): Promise<boolean> {
    const options = this.#options
    const isOwnRun = holder.runId === options.owner.runId
    const isLeft = (isOwnRun || options.endedRuns.has(holder.runId)) && !options.mayBeAlive(holder)
    // Processes that took over from each other leave locks of one run with several nonces.
    const isBroken = holder.nonce === options.breakNonce || this.#brokenRuns.has(holder.runId)
    if (!isLeft && !isBroken) throw heldBy(holder, place, options)
    let isSwapped: boolean | undefined
    try {
      // A node without a lock would look as if another machine had taken the run over.
      isSwapped = await place.swap?.(holder.nonce, options.owner)
      if (!isSwapped) await place.release(holder.nonce)
    } catch (error) {
      if (mayBeUnreachable) return false
      throw error
    }
    const again = isSwapped ? 'taken' : await acquire(place, options.owner, mayBeUnreachable)
    // The last command of a process that was killed can arrive this late.
    if (typeof again === 'object' && again.nonce !== holder.nonce)
      return await this.#replace(again, place, mayBeUnreachable)
    if (again !== 'taken') throw heldBy(holder, place, options)
    if (isOwnRun) {
      this.tookOver = holder
      this.#takenOver.add(place)
    }
    if (isBroken || !isOwnRun) {
      this.broke = holder
      this.#brokenRuns.add(holder.runId)
    }
    return true
  }

  /** The reverse of `takeAll`, so that the first node is held until the others are free. */
  async #release(held: readonly LockPlace[]): Promise<void> {
    const upToFirstNode = held.findIndex(isNode) + 1 || held.length
    await allEnded(held.slice(upToFirstNode).map((place) => place.release(this.nonce)))
    for (const place of held.slice(0, upToFirstNode).toReversed()) await place.release(this.nonce)
    faultPoint('lock.released', this.#options.owner.runId)
  }
}

const namesOf = (places: readonly LockPlace[]): string[] => places.map(({ name }) => name)

const isNode = ({ target }: LockPlace): boolean => target !== undefined

/** A wrong host key, a password that nobody gives and a bug are no reasons to go on without a node. */
const isNoAnswer = (error: unknown): error is FailedError =>
  error instanceof FailedError && (error.cause === undefined || error.cause instanceof FailedError)

/**
 * A place that did not answer when this run began may answer now, and still hold a lock of an earlier process of the
 * run.
 */
async function releaseLeftover(place: LockPlace, { owner, mayBeAlive }: LockOptions): Promise<string[]> {
  // Still no answer: the next operator sees whose lock it is and how to break it.
  const holder = await place.inspect().catch(() => null)
  if (holder?.runId !== owner.runId || mayBeAlive(holder)) return []
  return await place.release(holder.nonce).then(
    () => [],
    (error: unknown) => [`${place.name}: ${messageOf(error)}`],
  )
}

export const goneForGoodPage = 'docs/recovery.md#a-node-is-gone-for-good'
export const ifGoneForGood = `If it is gone for good, see ${goneForGoodPage}`

async function acquire(
  place: LockPlace,
  owner: LockOwner,
  mayBeUnreachable: boolean,
): Promise<'taken' | 'unreachable' | LockOwner> {
  try {
    const holder = await place.acquire(owner)
    return holder !== 'taken' && holder.nonce === owner.nonce ? 'taken' : holder
  } catch (cause) {
    if (mayBeUnreachable) return 'unreachable'
    throw new FailedError(
      `${place.name} could not be locked: ${messageOf(cause)}`,
      {
        next: `No node is changed without its lock, which migrate takes on the node first. When the node answers again, run: migrate status. ${ifGoneForGood}`,
      },
      cause,
    )
  }
}

function heldBy(holder: LockOwner, place: LockPlace, { owner, mayBeAlive }: LockOptions): BlockedError {
  const { user, host, pid, since, runId, nonce } = holder
  const locked = `${place.name}: locked by ${user}@${host} (process ${pid}) since ${since} for run ${runId}`
  const breakIt = `run the same command with --break-lock ${nonce}`
  if (holder.succeeds === owner.runId)
    return new BlockedError(`run ${owner.runId} was taken over. ${locked}`, {
      code: 'locked',
      next: `Leave the move to ${user}. To continue it from this machine instead, ${breakIt}`,
    })
  if (!mayBeAlive(holder))
    return new BlockedError(`${locked}. That process has ended`, {
      code: 'locked',
      next: `To continue that run, use migrate resume or migrate rollback. If nobody will ever continue it, ${breakIt}`,
    })
  return new BlockedError(`${locked}${runId === owner.runId ? ', which may still be running' : ''}`, {
    code: 'locked',
    next: `Ask ${user}. If run ${runId} is over, ${breakIt}`,
  })
}
