import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { z } from 'zod'
import type { Recorded } from './figures.ts'
import { multicastGroup, type Path } from './paths.ts'
import { ports } from './workload.ts'

const reportSchema = z.object({
  attempts: z.array(z.tuple([z.string(), z.number(), z.number().nullable()])),
  lost: z.array(z.tuple([z.string(), z.number(), z.string()])),
  cpuMs: z.number(),
})

/** Starts sockets.py, and collects what it reports. Python, because Node.js cannot enter a network namespace. */
export function startProbe({ echo, bound, group }: Pick<typeof ports, 'echo' | 'bound' | 'group'> = ports) {
  const args = [join(import.meta.dirname, 'sockets.py'), echo, bound, group, multicastGroup]
  const child = spawn('python3', args.map(String), { stdio: ['pipe', 'pipe', 'inherit'] })
  const closed = once(child, 'close')
  const recorded: Recorded = { attempts: new Map(), lost: new Map() }
  let cpuMs = 0
  let lastWish = ''
  // `check` and `stop` tell of a probe that has ended.
  child.stdin.on('error', () => {})
  createInterface({ input: child.stdout }).on('line', (line) => {
    const report = reportSchema.parse(JSON.parse(line))
    for (const [id, startMs, answerMs] of report.attempts) {
      if (!recorded.attempts.has(id)) recorded.attempts.set(id, [])
      recorded.attempts.get(id)?.push({ startMs, answerMs })
    }
    for (const [id, atMs, why] of report.lost) recorded.lost.set(id, { atMs, why })
    cpuMs = report.cpuMs
  })
  const check = (): void => {
    if (child.signalCode !== null || (child.exitCode ?? 0) !== 0)
      throw new Error(`the probe ended with ${child.signalCode ?? child.exitCode}. Does another one watch this lab?`)
  }
  return {
    recorded,
    check,
    cpuMs: () => cpuMs,
    /** All that it is to try from now on. `places`: the file of each network namespace. */
    want(places: Record<string, string | undefined>, paths: Record<string, Path>): void {
      const wish = JSON.stringify({ places, paths })
      if (wish !== lastWish) child.stdin.write(`${wish}\n`)
      lastWish = wish
    },
    async stop(): Promise<void> {
      child.stdin.end()
      await closed
    },
  }
}
