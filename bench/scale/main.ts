/**
 * Plans and runs the default move on simulated clusters of three servers and 10, 100 and 250 agents (docs/measurements.md).
 * Run it: npx node bench/scale/main.ts [AGENTS…]
 *
 * The clock is simulated. No check, task or command is quicker than it was in the real run of durations.json, and all nodes share a
 * line of 50 Mbit/s and 30 ms. The operator's CPU takes no time on that clock.
 *
 * Operator and cluster are one process. The operator's CPU is that of the process, less the time in which it moves the cluster on. So
 * it includes collecting the cluster's garbage, and lacks SSH, TLS, the nodes' logs and parsing the API's JSON. Memory can't be
 * separated: it is the peak of the process, beside its size before the plan. Simulated objects of the API are smaller than real
 * ones, and simulated nodes have the nodes' program already.
 */
import { join } from 'node:path'
import { mustRun } from '../../src/base/program.ts'
import { table } from '../../src/report/table.ts'
import { readDurations } from './real-run.ts'

type Counted = 'agents' | 'pods' | 'commands' | 'requests' | 'objects' | 'screenLines'
type Timed = 'planMs' | 'runMs' | 'estimateMs' | 'operatorMs' | 'simulatorMs'
type Sized = 'mostBytes' | 'clusterBytes' | 'sentBytes' | 'receivedBytes' | 'planBytes' | 'journalBytes'
export type Figures = Record<Counted | Timed | Sized, number> & {
  steps: Record<string, Record<'ms' | 'commands' | 'requests', number>>
}

const sizes = process.argv.length > 2 ? process.argv.slice(2) : ['10', '100', '250']
const all: Figures[] = []
for (const agents of sizes)
  all.push(
    JSON.parse(
      await mustRun([process.execPath, join(import.meta.dirname, '../../test/simulator/large-move.ts'), agents]),
    ),
  )

const row = (title: string, of: (one: Figures) => number, unit = 1, digits = 0) => [
  title,
  ...all.map((one) => (of(one) / unit).toFixed(digits)),
]
const longSteps = Object.keys(all[0]?.steps ?? {}).filter((id) =>
  all.some(({ steps }) => (steps[id]?.ms ?? 0) >= 20_000),
)
const rows = [
  row('agents', (one) => one.agents),
  row('pods', (one) => one.pods),
  row('reading for the plan, s', (one) => one.planMs, 1000),
  row('the run, min', (one) => one.runMs, 60_000, 1),
  row("the plan's estimate, min", (one) => one.estimateMs, 60_000, 1),
  ...longSteps.map((id) => row(`of that ${id}, s`, (one) => one.steps[id]?.ms ?? 0, 1000)),
  row("the operator's CPU, s", (one) => one.operatorMs, 1000),
  row("the simulator's CPU, s", (one) => one.simulatorMs, 1000),
  row('memory of both, MB', (one) => one.mostBytes, 1e6),
  row('memory before the plan, MB', (one) => one.clusterBytes, 1e6),
  row('sent, MB', (one) => one.sentBytes, 1e6),
  row('received, MB', (one) => one.receivedBytes, 1e6),
  row('commands', (one) => one.commands),
  row('requests to the API', (one) => one.requests),
  row('objects listed', (one) => one.objects),
  row('the plan, MB', (one) => one.planBytes, 1e6, 1),
  row('the journal, MB', (one) => one.journalBytes, 1e6, 1),
  row('lines in a log of the screen', (one) => one.screenLines),
]
console.log([`Durations: ${readDurations().source}`, ...table(rows, 120)].join('\n'))
