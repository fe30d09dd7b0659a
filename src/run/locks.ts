/**
 * The engine takes a lock for abandoned when its process has ended. A program that uses the library lives on after a run has
 * stopped, and may work on several runs at once. So this file says which locks are really in use.
 */
import { randomUUID } from 'node:crypto'
import { appendFile, readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { userName } from '../base/user.ts'
import { localLock, mayBeAlive, thisProcess } from '../engine/local-lock.ts'
import type { LockOptions, LockOwner, LockPlace } from '../engine/lock.ts'
import { openRunStore, type RunStore } from '../engine/run-store.ts'
import type { Inventory } from '../inventory/schema.ts'

/** Nonces with which this process works now. */
const inUse = new Set<string>()

/** One nonce a line: locks of unfinished runs on which their process works no longer. */
const idleFile = ({ root }: RunStore): string => join(root, 'idle-locks')

async function aliveTest(store: RunStore): Promise<(holder: LockOwner) => boolean> {
  const idle = (await readFile(idleFile(store), 'utf8').catch(() => '')).split('\n')
  const self = await thisProcess()
  return (holder) => inUse.has(holder.nonce) || (!idle.includes(holder.nonce) && mayBeAlive(holder, self))
}

/** The cluster's lock on this machine. null: no run holds it. */
export async function heldLock(store: RunStore): Promise<{ owner: LockOwner; mayBeAlive: boolean } | null> {
  const owner = await localLock(store.lockFile).inspect()
  return owner && { owner, mayBeAlive: (await aliveTest(store))(owner) }
}

/** @param succeeds the run that this one takes over. Its locks are broken if its process is known to have ended */
export async function lockOptions(
  { cluster: { name }, stateDir }: Inventory,
  runId: string,
  succeeds?: string,
): Promise<Omit<LockOptions, 'places'> & { local: LockPlace }> {
  const store = await openRunStore(stateDir, name)
  const unfinished = (await store.runs()).filter(({ state }) => state.finished === null).map((run) => run.runId)
  // Also a run that died between its locks and its first record: it has changed nothing, and nobody can resume it.
  const ended = (await readdir(join(store.root, 'runs'))).filter((id) => id !== runId && !unfinished.includes(id))
  return {
    local: localLock(store.lockFile),
    owner: {
      nonce: randomUUID(),
      runId,
      cluster: name,
      user: userName(),
      ...(await thisProcess()),
      since: new Date().toISOString(),
      ...(succeeds && { succeeds }),
    },
    endedRuns: new Set([...ended, ...(succeeds ? [succeeds] : [])]),
    mayBeAlive: await aliveTest(store),
  }
}

/** Until the result is disposed, the locks with this nonce are in use. Dispose it when nothing more can be sent. */
export function useLocks(store: RunStore, nonce: string): AsyncDisposable {
  inUse.add(nonce)
  return {
    async [Symbol.asyncDispose]() {
      inUse.delete(nonce)
      try {
        const held = await localLock(store.lockFile).inspect()
        if (held?.nonce === nonce) await appendFile(idleFile(store), `${nonce}\n`, { mode: 0o600 })
      } catch {
        // Others then wait for this process to end, or break the lock. What ended the run matters more.
      }
    },
  }
}
