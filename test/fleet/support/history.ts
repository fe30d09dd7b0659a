/**
 * A simulated cluster of a fleet is the simulator's smallest one, plus a file of all that has happened to it. So it
 * outlives any worker, and a test can read who changed it when.
 */
import { appendFileSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

export interface Happening {
  atMs: number
  /** How it behaves: the time of each change, and what goes wrong when the step `switch` is applied. */
  nature?: { changeMs: number; fault?: 'lose-node' | 'lose-line' | 'fail'; lineMs?: number }
  /** By `NODE PATH`. null: removed. */
  files?: Record<string, { text: string; mode: number; dir?: true } | null>
  lease?: object | null
  off?: string[]
  /** Changes are made, and not answered. So a test can strike in the middle of a step, however slow its machine is. */
  hangs?: boolean
  cutUntilMs?: number
  isSpent?: true
  /** A change, with the connection and process that sent it, and the process that had the node's lock. */
  change?: { command: string; connection: string; pid: number; lockPid: number | null }
  /** A connection that has ended, and when it was opened. */
  openedMs?: number
}

const fileOf = (inventory: string): string => join(dirname(inventory), 'history.jsonl')

export const happen = (inventory: string, what: Omit<Happening, 'atMs'>): void =>
  appendFileSync(fileOf(inventory), `${JSON.stringify({ atMs: Date.now(), ...what })}\n`)

export const historyOf = (inventory: string): Happening[] =>
  readFileSync(fileOf(inventory), 'utf8')
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line))

export type Present = Happening & Required<Pick<Happening, 'nature' | 'files'>>

export function presentOf(inventory: string): Present {
  const now = { files: {} } as Present
  for (const { files, ...rest } of historyOf(inventory)) {
    Object.assign(now, rest)
    Object.assign(now.files, files)
  }
  return now
}

/** The steps of runbook.ts that are in force, as `NODE STEP`. */
export const marksOf = (inventory: string): string[] =>
  Object.entries(presentOf(inventory).files)
    .flatMap(([key, file]) => (file !== null && key.includes(' /run/mark-') ? key.replace('/run/mark-', '') : []))
    .sort()

/** Someone edits K3s' settings. */
export const drift = (inventory: string): void =>
  happen(inventory, { files: { 's1 /etc/rancher/k3s/config.yaml': { text: 'debug: true\n', mode: 0o600 } } })
