/**
 * Measures `migrate plan --facts` from its start to its end, for 10, 100 and 1,000 nodes with 20 pods each, and for files that
 * are refused (docs/measurements.md). Run it with: npm run bench:files. It exits with 1 when ten times the nodes cost more than
 * ten times the time or memory, or a refusal more than 2 s or 300 MB.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { stringify } from 'yaml'
import { table } from '../src/report/table.ts'
import { largeFiles } from '../test/hostile/support/large-files.ts'
import { largeCluster } from './support/large-cluster.ts'

const main = join(import.meta.dirname, '../src/cli/main.js')
const tellUsage = `data:text/javascript,import fs from 'node:fs'; process.on('exit', () => fs.writeSync(3, JSON.stringify(process.resourceUsage())))`

function cost(name: string, files: Record<string, string>, call: readonly string[], exitCodes: readonly number[]) {
  const cwd = mkdtempSync(join(tmpdir(), 'bench-'))
  try {
    for (const [file, text] of Object.entries(files)) {
      mkdirSync(dirname(join(cwd, file)), { recursive: true, mode: 0o700 })
      writeFileSync(join(cwd, file), text, { mode: 0o600 })
    }
    // A shell between: Linux counts the memory of the process that forks as its child's.
    const { status, stderr, output } = spawnSync(
      'sh',
      ['-c', '"$@"; exit', 'sh', process.execPath, '--import', tellUsage, main, ...call],
      {
        cwd,
        stdio: ['ignore', 'ignore', 'pipe', 'pipe'],
      },
    )
    if (!exitCodes.includes(status ?? -1)) throw new Error(`${name}: exit code ${status}: ${stderr}`)
    const usage: NodeJS.ResourceUsage = JSON.parse(String(output[3]))
    return { name, seconds: (usage.userCPUTime + usage.systemCPUTime) / 1e6, megabytes: usage.maxRSS / 1000 }
  } finally {
    rmSync(cwd, { recursive: true })
  }
}

const plans = [10, 100, 1000].map((count) => {
  const { facts, inventory } = largeCluster(count, 20)
  const { version, podCidr } = inventory.cilium
  const written = { cluster: { name: facts.cluster }, nodes: inventory.nodes, cilium: { version, podCidr } }
  const files = { 'inventory.yaml': stringify(written), 'facts.json': JSON.stringify(facts, null, 2) }
  // 3: the plan was made, and has a blocker.
  return cost(`plan of ${count} nodes`, files, ['plan', '--facts', 'facts.json'], [0, 3])
})
const refusals = largeFiles.map(({ name, files, call }) => cost(name, files(), call, [2]))

const rows = [...plans, ...refusals].map((one) => [one.name, one.seconds.toFixed(2), one.megabytes.toFixed(0)])
process.stdout.write(`${table([['', 'seconds of a core', 'MB'], ...rows], 100).join('\n')}\n`)
const isSteep = plans.some(({ seconds, megabytes }, at) => {
  const smaller = plans[at - 1]
  return smaller !== undefined && (seconds > 10 * smaller.seconds || megabytes > 10 * smaller.megabytes)
})
if (isSteep || refusals.some(({ seconds, megabytes }) => seconds > 2 || megabytes > 300)) process.exitCode = 1
