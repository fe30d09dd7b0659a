/**
 * Measures how long the plan of a move takes, and how much memory, on clusters of 250, 500 and 1,000 nodes with 20 pods each
 * (docs/measurements.md). Run it with: npm run bench:plan. It exits with 1 when 1,000 nodes take more than 5 s or 300 MB.
 */

import { mustRun } from '../src/base/program.ts'
import { plan } from '../src/engine/planner.ts'
import { table } from '../src/report/table.ts'
import { runbookOf } from '../src/run/chosen-runbook.ts'
import { coreSeconds } from './support/core-seconds.ts'
import { largeCluster } from './support/large-cluster.ts'

const [mostSeconds, mostMegabytes] = [5, 300]

/** In a process of its own, whose memory is measured. */
async function planOne(nodeCount: number): Promise<string[]> {
  const { facts, inventory } = largeCluster(nodeCount, 20)
  const meta = { id: 'p', createdAt: facts.readAt, toolVersion: '0', cluster: facts.cluster, inventoryDigest: 'd' }
  let changes = 0
  const seconds = await coreSeconds(() => {
    const { steps } = plan(runbookOf('k3s-flannel-to-cilium', inventory), {}, facts, meta)
    changes = steps.reduce((sum, { tasks }) => sum + tasks.length, 0)
  })
  const megabytes = process.resourceUsage().maxRSS / 1000
  return [String(nodeCount), String(nodeCount * 20), String(changes), seconds.toFixed(2), megabytes.toFixed(0)]
}

const [, self = '', nodeCount] = process.argv
if (nodeCount !== undefined) process.stdout.write(JSON.stringify(await planOne(Number(nodeCount))))
else {
  const rows = [['nodes', 'pods', 'changes', 'seconds of a core', 'MB']]
  for (const count of ['250', '500', '1000']) rows.push(JSON.parse(await mustRun([process.execPath, self, count])))
  process.stdout.write(`${table(rows, 100).join('\n')}\n`)
  const [seconds, megabytes] = (rows.at(-1) ?? []).slice(3).map(Number)
  if (Number(seconds) > mostSeconds || Number(megabytes) > mostMegabytes) process.exitCode = 1
}
