/**
 * Compares the traffic of a real practice cluster before and after a move (docs/traffic.md). It shares no code with the
 * probes of `migrate`. Run it as root. `compare` ends with 1 for a difference that the plan did not name.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { find } from '../../src/lab/lab.ts'
import { compare, show } from './compare.ts'
import { recordingSchema } from './outcome.ts'
import { record } from './record.ts'
import { addWorkload } from './workload.ts'

const usage = `usage: node bench/matrix/main.ts workload LAB
       node bench/matrix/main.ts record LAB FILE
       node bench/matrix/main.ts compare FILE FILE [OUTPUT_OF_MIGRATE_PLAN]`

const read = (file: string) => recordingSchema.parse(JSON.parse(readFileSync(file, 'utf8')))
const [command, first, second, plan] = process.argv.slice(2)

if (command === 'workload' && first !== undefined) await addWorkload(find(first))
else if (command === 'record' && first !== undefined && second !== undefined)
  writeFileSync(second, JSON.stringify(await record(find(first)), null, 1))
else if (command === 'compare' && first !== undefined && second !== undefined) {
  const comparison = compare(read(first), read(second), plan === undefined ? '' : readFileSync(plan, 'utf8'))
  process.stdout.write(show(comparison))
  process.exitCode = comparison.unnamed.length === 0 ? 0 : 1
} else {
  console.error(usage)
  process.exitCode = 2
}
