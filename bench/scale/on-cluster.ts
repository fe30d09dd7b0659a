/**
 * Times the commands that read a cluster, as a person waits for them: with the installed package, on a new practice cluster of a
 * server and an agent (docs/measurements.md). It removes the cluster afterwards.
 * Run it as root: npx node bench/scale/on-cluster.ts [PROGRAM…]
 * The nodes run the K3s that REAL_K3S names (docs/testing.md), or without it the stand-in. Several programs, such as two
 * releases, take turns on the same cluster.
 */
import { mkdtempDisposableSync, realpathSync } from 'node:fs'
import { loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { table } from '../../src/report/table.ts'
import { editInventory } from '../../test/lab/support/edit-inventory.ts'
import { freshLab, takeDown } from '../../test/lab/support/fresh-lab.ts'
import { installPackage } from '../../test/lab/support/npm.ts'

const commands = ['preflight', 'plan', 'policies', 'status', 'baseline --duration 20s', 'diagnose --duration 20s']

using folder = mkdtempDisposableSync(join(tmpdir(), 'on-cluster-'))
const named = process.argv.slice(2)
const programs = named.length > 0 ? named : [join(await installPackage(folder.path), 'migrate')]

const name = 'commands'
await using _lab = { [Symbol.asyncDispose]: () => takeDown(name) }
const lab = await freshLab({ name, servers: 1, agents: 1 })
editInventory(lab, (inventory) => inventory.setIn(['cilium', 'podCidr'], 'keep'))

async function timed(program: string, command: string): Promise<string> {
  const [env, startedMs] = [{ MIGRATE_INVENTORY: lab.inventoryFile }, performance.now()]
  const { code } = await lab.run([process.execPath, realpathSync(program), ...command.split(' ')], { env })
  return `${((performance.now() - startedMs) / 1000).toFixed(1)} s${code === 0 ? '' : `, exit code ${code}`}`
}

const rows = [['command', ...programs, 'load of the machine']]
for (const command of commands) {
  const times: string[] = []
  for (const program of programs) times.push(await timed(program, command))
  rows.push([command, ...times, `${loadavg()[0]?.toFixed(1)}`])
}
console.log(table(rows, 120).join('\n'))
