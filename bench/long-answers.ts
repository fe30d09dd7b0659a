/**
 * The thread that reads the nodes' answers also renews their guards, so no answer may hold it for long.
 * This reads hostile answers at two lengths, and the largest that are allowed. Times are CPU time of this process.
 * It exits with 1 if a time grows with the square of the length, or takes over 5 % of a guard's time.
 */
import * as fc from 'fast-check'
import { MigrateError } from '../src/base/errors.ts'
import { guardMs } from '../src/changes/guard/network-guards.ts'
import { table } from '../src/report/table.ts'
import { anyLong, largestAnswers, longAnswer, longAnswers, type Reading } from '../test/hostile/support/long-answers.ts'

/** At 8 times the length, a linear parser takes 8 times as long, and a quadratic one 64 times. */
const mostGrowth = 24
/** A shorter time is mostly the compiler's and the garbage collector's. */
const noiseMs = 20

async function cpuMsOf([, read]: Reading): Promise<number> {
  const before = process.cpuUsage()
  try {
    await read()
  } catch (error) {
    if (!(error instanceof MigrateError)) throw error
  }
  const { user, system } = process.cpuUsage(before)
  return Math.round((user + system) / 1000)
}

function verdict(holds: boolean): string {
  if (!holds) process.exitCode = 1
  return holds ? '' : 'too slow'
}

const drawn = await fc.sample(anyLong, { numRuns: 20, seed: Number(process.env.CASES_SEED ?? 1) })
const answersOf = (length: number): Reading[] => [
  ...longAnswers(length),
  ...drawn.map((one) => longAnswer(one, length)),
]

const shortMs: number[] = []
for (const reading of answersOf(25_000)) shortMs.push(await cpuMsOf(reading))

const rows = [['answer', '25 kB', '200 kB', '']]
for (const [at, reading] of answersOf(200_000).entries()) {
  const [fromMs, toMs] = [shortMs[at] ?? 0, await cpuMsOf(reading)]
  rows.push([reading[0], `${fromMs} ms`, `${toMs} ms`, verdict(toMs < mostGrowth * Math.max(fromMs, noiseMs))])
}
rows.push(['', '', '', ''], ['largest answer', 'takes', "a guard's time", ''])
for (const reading of largestAnswers()) {
  const tookMs = await cpuMsOf(reading)
  rows.push([reading[0], `${tookMs} ms`, `${guardMs} ms`, verdict(tookMs < guardMs / 20)])
}
console.log(table(rows, 120).join('\n'))
