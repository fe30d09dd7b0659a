/** Runs the parts of a test command, and says at the end how each went. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'

export interface Part {
  title: string
  argv: readonly [string, ...string[]]
}

interface Result {
  title: string
  passed: boolean
  tookS: number
  lastOutput: string
}

/** All tests of these projects of vitest.config.ts. */
export const vitest = (...projects: string[]): Part['argv'] => [
  'vitest',
  'run',
  ...projects.flatMap((name) => ['--project', name]),
  '--reporter=default',
  `--reporter=${import.meta.dirname}/no-skips.ts`,
]

async function runPart({ title, argv: [program, ...args] }: Part): Promise<Result> {
  const startMs = performance.now()
  const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'pipe'] })
  let lastOutput = ''
  const show = (text: string) => {
    process.stdout.write(text)
    lastOutput = `${lastOutput}${text}`.slice(-8000)
  }
  for (const output of [child.stdout, child.stderr]) output.setEncoding('utf8').on('data', show)
  const [code] = await once(child, 'close').catch((error: Error) => [show(`${error.message}\n`)])
  return { title, passed: code === 0, tookS: Math.round((performance.now() - startMs) / 1000), lastOutput }
}

/** Lanes run side by side, and the parts of one in turn. A part that fails stops no other. @returns the exit code */
export async function runLanes(lanes: readonly (readonly Part[])[]): Promise<number> {
  const results = (await Promise.all(lanes.map((parts) => Array.fromAsync(parts, runPart)))).flat()
  const failed = results.filter(({ passed }) => !passed)
  // Again, because the output of other parts has buried it.
  for (const { title, lastOutput } of failed) console.log(`\nFailed: ${title}. Its last lines:\n${lastOutput}`)
  console.log()
  for (const { title, passed, tookS } of results)
    console.log(`${passed ? 'passed' : 'FAILED'} ${String(tookS).padStart(5)} s  ${title}`)
  return failed.length === 0 ? 0 : 1
}
