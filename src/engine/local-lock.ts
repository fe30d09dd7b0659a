/** The lock on the operator's machine, and whether the process that holds a lock still runs. */
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { link, readFile, readlink, rm, writeFile } from 'node:fs/promises'
import { hostname } from 'node:os'
import { dirname } from 'node:path'
import { hasErrno, InputError, nullIfMissing, unlessThrown } from '../base/errors.ts'
import { syncFolder } from './durable-file.ts'
import { type LockOwner, type LockPlace, lockOwnerSchema } from './lock.ts'

/** A lock file on the operator's machine, 0600. It appears with its whole content, so nobody reads half of it. */
export function localLock(path: string): LockPlace {
  const inspect = async (): Promise<LockOwner | null> => {
    const text = await readFile(path, 'utf8').catch(nullIfMissing)
    return text === null ? null : parseLock(path, text)
  }
  return {
    name: path,
    inspect,
    async acquire(owner) {
      const draft = `${path}.${randomUUID()}`
      await writeFile(draft, `${JSON.stringify(owner)}\n`, { flag: 'wx', mode: 0o600, flush: true })
      try {
        // Like O_EXCL, link fails when the name exists.
        await link(draft, path)
        await syncFolder(dirname(path))
        return 'taken'
      } catch (error) {
        if (!hasErrno(error, 'EEXIST')) throw error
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
      `${path} is not a lock file that migrate wrote`,
      { next: `If no other migrate runs on this cluster: rm ${path}` },
      cause,
    )
  }
}

/** When a process started, in ticks since the boot. null: it does not run, or is a zombie. undefined: /proc can't be read. */
function startTicksOf(pid: number): number | null | undefined {
  const stat = unlessThrown(() => readFileSync(`/proc/${pid}/stat`, 'utf8'))
  if (stat === undefined) return undefined
  const [state, ...fields] = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return state === 'Z' || state === 'X' ? null : Number(fields[18])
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
    if (hasErrno(error, 'ESRCH')) return false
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
