import { readFileSync } from 'node:fs'
import { z } from 'zod'
import { hasErrno, unlessThrown } from '../base/errors.ts'
import { waitUntil } from './host.ts'

/** Identifies a process. A PID alone does not, because it is used again after the process has ended. */
export interface ProcessId {
  pid: number
  /** When it started, in clock ticks since boot (proc(5), stat, field 22). */
  startTicks: number
}

/** '': it can't be read, as when its process has ended. */
export const textOrNone = (file: string): string => unlessThrown(() => readFileSync(file, 'utf8').trim()) ?? ''

/** undefined: no process has this PID now, or only a zombie. */
export function processAt(pid: number): ProcessId | undefined {
  const stat = textOrNone(`/proc/${pid}/stat`)
  // The name in parentheses may contain anything, so the fields are counted from its end.
  const [state, ...fields] = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return stat === '' || state === 'Z' || state === 'X' ? undefined : { pid, startTicks: Number(fields[18]) }
}

export const isAlive = (id: ProcessId) => processAt(id.pid)?.startTicks === id.startTicks

/** Reads the file that boot.sh writes. undefined: there is none, or its process has ended. */
export function readProcessId(file: string): ProcessId | undefined {
  const [pid, startTicks] = textOrNone(file).split(' ').map(Number)
  const id = z.object({ pid: z.int().min(2), startTicks: z.int() }).safeParse({ pid, startTicks }).data
  return id !== undefined && isAlive(id) ? id : undefined
}

export function childrenOf(pid: number): ProcessId[] {
  const pids = textOrNone(`/proc/${pid}/task/${pid}/children`).split(' ').filter(Boolean)
  return pids.flatMap((child) => processAt(Number(child)) ?? [])
}

/** Sends SIGKILL and waits until the processes have ended. Never signals another process that has the PID by now. */
export async function killProcesses(ids: readonly ProcessId[]): Promise<void> {
  for (const id of ids) {
    try {
      if (isAlive(id)) process.kill(id.pid, 'SIGKILL')
    } catch (error) {
      if (!hasErrno(error, 'ESRCH')) throw error
    }
  }
  const left = () => ids.filter(isAlive)
  await waitUntil(
    { waitingFor: () => `process ${left().map((id) => id.pid)} to end after SIGKILL`, timeoutMs: 20_000, everyMs: 20 },
    () => (left().length === 0 ? true : undefined),
  )
}
