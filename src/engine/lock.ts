import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { link, open, readFile, readlink, rm } from 'node:fs/promises'
import { hostname } from 'node:os'
import { dirname } from 'node:path'
import { z } from 'zod'
import { BlockedError, FailedError, InputError, messageOf } from '../base/errors.ts'
import { syncFolder } from './durable-file.ts'
import { faultPoint } from './fault-point.ts'
import type { Target } from './model.ts'

/** Who holds a lock. It is written into the lock, so that others can see it. Nothing in it is secret. */
export interface LockOwner {
  /** Names this one lock. `--break-lock` needs it, so that nobody breaks another lock by accident. */
  nonce: string
  runId: string
  cluster: string
  /** "alice" */
  user: string
  host: string
  pid: number
  /** The boot of `host` in which the process started. */
  bootId: string
  /** When the process started, as /proc counts since that boot. Absent without /proc, and in locks of older versions. */
  startTicks?: number
  /** ISO time. */
  since: string
}

/** A lock as files, Leases and nodes hold it. Not strict: the lock of a later release must hold too. */
export const lockOwnerSchema: z.ZodType<LockOwner> = z.object({
  nonce: z.string().min(1),
  runId: z.string(),
  cluster: z.string(),
  user: z.string(),
  host: z.string(),
  pid: z.int(),
  bootId: z.string(),
  startTicks: z.int().exactOptional(),
  since: z.string(),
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

export interface HeldLocks {
  readonly nonce: string
  /** Names of the locked places. */
  readonly places: readonly string[]
  /** Names of the places that did not answer (mayBeUnreachable). */
  readonly unasked: readonly string[]
  /** The lock that an earlier process of this run had left. */
  readonly tookOver: LockOwner | null
  /** May be a lock of this run too, when its process seemed to be alive. */
  readonly broke: LockOwner | null
  /**
   * Locks those of these targets that did not answer before.
   * @param brokenRuns runs whose locks this run has broken: their locks are broken here too
   * @returns names of the newly locked places
   * @throws as takeLocks
   */
  lockMissing(targets: readonly Target[], brokenRuns: Iterable<string>): Promise<string[]>
  release(): Promise<void>
}

/**
 * Locks all places or none. The order matters: two operators who start at once meet at the first node. A lock that an
 * earlier process of the same run left is taken over. It stays even when another place refuses: that run is unfinished.
 * @throws BlockedError: someone else holds a lock. It says who, since when, for which run, and how to break the lock
 * @throws FailedError: a place that must answer did not
 */
export async function takeLocks(options: LockOptions): Promise<HeldLocks> {
  const { places, owner } = options
  const taken: LockPlace[] = []
  const ordered = (some: readonly LockPlace[]) => places.filter((place) => some.includes(place))
  const brokenRuns = new Set<string>()
  /** Not released after an error: this run is unfinished and keeps its cluster locked. */
  const takenOver = new Set<LockPlace>()
  let unasked: LockPlace[] = []
  let tookOver: LockOwner | null = null
  let broke: LockOwner | null = null
  const release = async (some: readonly LockPlace[]): Promise<void> => {
    const held = ordered(some)
    const upToFirstNode = held.findIndex(isNode) + 1 || held.length
    await atOnce(held.slice(upToFirstNode), (place) => place.release(owner.nonce))
    for (const place of held.slice(0, upToFirstNode).toReversed()) await place.release(owner.nonce)
    faultPoint('lock.released', owner.runId)
  }
  const take = async (place: LockPlace, mayBeUnreachable: boolean): Promise<void> => {
    const holder = await acquire(place, owner, mayBeUnreachable)
    if (holder === 'unreachable') {
      unasked.push(place)
      return
    }
    if (holder !== 'taken') {
      const isOwnRun = holder.runId === owner.runId
      const isLeft = (isOwnRun || options.endedRuns.has(holder.runId)) && !options.mayBeAlive(holder)
      // Processes that took over from each other leave locks of one run with several nonces.
      const isBroken = holder.nonce === options.breakNonce || brokenRuns.has(holder.runId)
      if (!isLeft && !isBroken) throw heldBy(holder, place, options)
      await place.release(holder.nonce)
      const again = await acquire(place, owner, mayBeUnreachable)
      if (again !== 'taken') throw heldBy(again === 'unreachable' ? holder : again, place, options)
      if (isOwnRun) {
        tookOver = holder
        takenOver.add(place)
      }
      if (isBroken || !isOwnRun) {
        broke = holder
        brokenRuns.add(holder.runId)
      }
    }
    taken.push(place)
    faultPoint('lock.taken', place.name)
  }
  try {
    const takeAtStart = (place: LockPlace) => take(place, place.mayBeUnreachable ?? false)
    const later: LockPlace[] = []
    // A lock that is broken at one place decides about the places after it.
    for (const place of places) {
      if (options.breakNonce === undefined && taken.some(isNode)) later.push(place)
      else await takeAtStart(place)
    }
    await atOnce(later, takeAtStart)
  } catch (error) {
    await release(taken.filter((place) => !takenOver.has(place)))
    throw error
  }
  const names = (list: readonly LockPlace[]) => ordered(list).map((place) => place.name)
  return {
    nonce: owner.nonce,
    places: names(taken),
    unasked: names(unasked),
    tookOver,
    broke,
    async lockMissing(targets, broken) {
      for (const run of broken) brokenRuns.add(run)
      const missing = unasked.filter(({ target }) => target !== undefined && targets.includes(target))
      for (const place of missing) {
        await take(place, false)
        unasked = unasked.filter((one) => one !== place)
      }
      return names(missing)
    },
    release: async () => {
      for (const place of unasked) await releaseLeftover(place, options)
      await release(taken)
    },
  }
}

const isNode = ({ target }: LockPlace): boolean => target !== undefined

/** Waits for all places, so that none is locked after an error. Throws the error of the first one. */
async function atOnce(places: readonly LockPlace[], work: (place: LockPlace) => Promise<void>): Promise<void> {
  const failed = (await Promise.allSettled(places.map(work))).find(({ status }) => status === 'rejected')
  if (failed?.status === 'rejected') throw failed.reason
}

/**
 * A place that did not answer when this run began may answer now, and still hold a lock of an earlier process of the
 * run.
 */
async function releaseLeftover(place: LockPlace, { owner, mayBeAlive }: LockOptions): Promise<void> {
  try {
    const holder = await place.inspect()
    if (holder?.runId === owner.runId && !mayBeAlive(holder)) await place.release(holder.nonce)
  } catch {
    // Still no answer. The next operator sees whose lock it is and how to break it.
  }
}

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
        next: 'No node is changed without its lock. When it answers again: migrate status. If it is gone for good, see docs/recovery.md#a-node-that-does-not-answer',
      },
      cause,
    )
  }
}

function heldBy(holder: LockOwner, place: LockPlace, { owner, mayBeAlive }: LockOptions): BlockedError {
  const { user, host, pid, since, runId, nonce } = holder
  const locked = `${place.name}: locked by ${user}@${host} (process ${pid}) since ${since} for run ${runId}`
  const breakIt = `run the same command with --break-lock ${nonce}`
  if (!mayBeAlive(holder))
    return new BlockedError(`${locked}. That process has ended`, {
      next: `Go on with that run: migrate status shows how. If it is over for good, ${breakIt}`,
    })
  return new BlockedError(`${locked}${runId === owner.runId ? ', which may still be running' : ''}`, {
    next: `Ask ${user}. If run ${runId} is over, ${breakIt}`,
  })
}

/** A lock file on the operator's machine, 0600. It appears with its whole content, so nobody reads half of it. */
export function localLock(path: string): LockPlace {
  const inspect = async (): Promise<LockOwner | null> => {
    const text = await readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return null
      throw error
    })
    return text === null ? null : parseLock(path, text)
  }
  return {
    name: path,
    inspect,
    async acquire(owner) {
      const draft = `${path}.${randomUUID()}`
      {
        await using file = await open(draft, 'wx', 0o600)
        await file.writeFile(`${JSON.stringify(owner)}\n`)
        await file.sync()
      }
      try {
        // Like O_EXCL, link fails when the name exists.
        await link(draft, path)
        await syncFolder(dirname(path))
        return 'taken'
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
        // null: its owner has just released it, so it is free for the next attempt.
        return (await inspect()) ?? (await localLock(path).acquire(owner))
      } finally {
        await rm(draft, { force: true })
      }
    },
    async release(nonce) {
      if ((await inspect())?.nonce !== nonce) return
      await rm(path, { force: true })
      await syncFolder(dirname(path))
    },
  }
}

function parseLock(path: string, text: string): LockOwner {
  try {
    return lockOwnerSchema.parse(JSON.parse(text))
  } catch (cause) {
    throw new InputError(
      `${path} is not a lock of migrate`,
      { next: `If no other migrate runs on this cluster: rm ${path}` },
      cause,
    )
  }
}

/** When a process started, in ticks since the boot. null: it does not run, or is a zombie. undefined: /proc can't be read. */
function startTicksOf(pid: number): number | null | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
    const [state, ...fields] = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    return state === 'Z' || state === 'X' ? null : Number(fields[18])
  } catch {
    return undefined
  }
}

type Process = Pick<LockOwner, 'host' | 'bootId' | 'pid' | 'startTicks'>

/**
 * Whether the process that took a lock may still run, as seen from `self`. On another host it may. On this host it does
 * not when the host has rebooted, when the process is gone, or when its pid now belongs to another process.
 */
export function mayBeAlive(owner: Process, self: Process): boolean {
  if (owner.host !== self.host) return true
  if (owner.bootId !== self.bootId || owner.pid === self.pid) return false
  try {
    process.kill(owner.pid, 0)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') return false
  }
  const now = startTicksOf(owner.pid)
  if (now === null) return false
  return now === undefined || owner.startTicks === undefined || now === owner.startTicks
}

/** The number that every Linux gives to the PID namespace of the machine itself. */
const machineNamespace = 'pid:[4026531836]'

/** This process, as locks name it. A container is a host of its own, because a pid means nothing outside of it. */
export async function thisProcess(): Promise<Process> {
  const startTicks = startTicksOf(process.pid)
  const namespace = await readlink('/proc/self/ns/pid').catch(() => machineNamespace)
  return {
    host: namespace === machineNamespace ? hostname() : `${hostname()}, container ${namespace}`,
    pid: process.pid,
    bootId: await readBootId(),
    ...(typeof startTicks === 'number' ? { startTicks } : {}),
  }
}

/** Identifies the current boot of this machine. Without /proc, all boots count as one: only the process itself tells then. */
async function readBootId(): Promise<string> {
  const text = await readFile('/proc/sys/kernel/random/boot_id', 'utf8').catch(() => 'unknown')
  return text.trim()
}
