/**
 * What the recorder of flows costs a node (docs/measurements.md), beside following conntrack's events. The node is a network
 * namespace with the real program and a real conntrack table. Run it as root: npx node bench/flows.ts
 */
import { join } from 'node:path'
import { mustRun } from '../src/base/program.ts'
import { podSuffix } from '../src/cluster/pods/workload.ts'
import { table } from '../src/report/table.ts'
import { buildProgram, placeProgram } from '../test/support/program.ts'

await buildProgram()
const node = join(import.meta.dirname, 'support/flows-node.sh')

/** The flows that the table ends with, new connections a second, and seconds. */
const loads = {
  usual: [200, 50, 60],
  'ten times the flows': [2_000, 500, 60],
  '5,000 connections a second': [2_000, 5_000, 240],
}

const rows: string[][] = []
for (const [name, load] of Object.entries(loads)) {
  const namespaces = ['unshare', '--net', '--mount', '--pid', '--fork', '--mount-proc'] as const
  const said = await mustRun([...namespaces, 'bash', node, placeProgram, podSuffix, ...load.map(String)])
  rows.push([name, ...said.trim().split(' ')])
}
const head = ['', 'in conntrack', 'flows', 'table, kB', 'not read, s', 'recorder, % of a core', 'conntrack -E, %']
process.stdout.write(`${table([head, ...rows], 140).join('\n')}\n`)
