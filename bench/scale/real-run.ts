/**
 * Writes durations.json: how long the steps and commands of a real move took. Use a run on a server and one agent, with a core for
 * each: more nodes on one machine slow each other down.
 * Run it: npx node bench/scale/real-run.ts RUN_FOLDER 'which cluster that was, on which machine'
 */
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { journalFile, lastWriter, readJournal } from '../../src/engine/journal.ts'
import type { JournalEntry } from '../../src/engine/records.ts'

export interface Durations {
  source: string
  /** From the checkpoint before a step until its first task begins. For a check, that is all of it. */
  beforeMs: Record<string, number>
  /** A step's longest task. */
  taskMs: Record<string, number>
  /** The median of each of our scripts and requests. */
  commandMs: Record<string, number>
  /** A restart of Cilium's agent: the step `cilium-alone`, divided by the nodes. */
  agentMs: number
}

const file = join(import.meta.dirname, 'durations.json')
export const readDurations = (): Durations => JSON.parse(readFileSync(file, 'utf8'))

/** Of the first time that each step ran. */
function stepsOf(entries: readonly JournalEntry[]): Pick<Durations, 'beforeMs' | 'taskMs'> {
  const beforeMs: Record<string, number> = {}
  const taskMs: Record<string, number> = {}
  const passed = new Set<string>()
  let sinceMs = 0
  for (const entry of entries) {
    const atMs = Date.parse(entry.time)
    if (entry.kind === 'intent' || entry.kind === 'checkpoint') beforeMs[entry.stepId] ??= atMs - sinceMs
    if (entry.kind === 'done' && !passed.has(entry.stepId))
      taskMs[entry.stepId] = Math.max(taskMs[entry.stepId] ?? 0, atMs - Date.parse(entries[entry.intent]?.time ?? ''))
    if (entry.kind === 'checkpoint') passed.add(entry.stepId)
    if (entry.kind === 'checkpoint' || entry.kind === 'lock-taken') sinceMs = atMs
  }
  return { beforeMs, taskMs }
}

function commandsOf(logs: readonly string[]): Durations['commandMs'] {
  const all = logs.flatMap((log) => {
    const names = new Map<string, string | undefined>()
    return [...log.matchAll(/^\S+ #(\d+) (?:(?:read|write) (?:\[([\w-]+)\])?|exit 0 after (\d+) ms)/gm)].flatMap(
      ([, number = '', name, ms]) => {
        if (ms === undefined) names.set(number, name)
        return ms === undefined ? [] : [{ name: names.get(number), ms: Number(ms) }]
      },
    )
  })
  const medians = [...Map.groupBy(all, ({ name }) => name)].flatMap(([name, some]) =>
    name === undefined ? [] : [[name, some.map(({ ms }) => ms).sort((a, b) => a - b)[some.length >> 1] ?? 0] as const],
  )
  return Object.fromEntries(medians)
}

if (import.meta.main) {
  const [folder, cluster] = process.argv.slice(2)
  if (!folder || !cluster) throw new Error("usage: npx node bench/scale/real-run.ts RUN_FOLDER 'the cluster'")
  const entries = await readJournal(journalFile(join(folder, 'journal.jsonl')))
  const logs = globSync(join(folder, 'log/*.log')).map((log) => readFileSync(log, 'utf8'))
  const steps = stepsOf(entries)
  const durations: Durations = {
    source: `migrate ${lastWriter(entries)} on ${cluster}`,
    ...steps,
    commandMs: commandsOf(logs),
    agentMs: Math.round((steps.taskMs['cilium-alone'] ?? 0) / logs.length),
  }
  writeFileSync(file, `${JSON.stringify(durations, null, 2)}\n`)
}
