/**
 * Times the commands that read a cluster, as a person waits for them: with the installed package, on a new practice cluster of a
 * server and an agent with a real K3s (docs/measurements.md). It removes the cluster afterwards.
 * Run it as root, with REAL_K3S as in docs/testing.md: npx node bench/scale/on-cluster.ts [INSTALLED_PROGRAM]
 */
import { mkdtempDisposableSync, realpathSync } from 'node:fs'
import { loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { up } from '../../src/lab/lab.ts'
import { table } from '../../src/report/table.ts'
import { operatorOf } from '../../test/lab/support/default-k3s/operator.ts'
import { realK3s, takeDown } from '../../test/lab/support/fresh-lab.ts'
import { installPackage } from '../../test/lab/support/npm.ts'

const commands = ['preflight', 'plan', 'policies', 'status', 'baseline --duration 20s', 'diagnose --duration 20s']

using folder = mkdtempDisposableSync(join(tmpdir(), 'on-cluster-'))
const program = realpathSync(process.argv[2] ?? join(await installPackage(folder.path), 'migrate'))

const name = 'commands'
await using _lab = { [Symbol.asyncDispose]: () => takeDown(name) }
const operator = await operatorOf(await up({ name, servers: 1, agents: 1, k3s: await realK3s() }), program)
await operator.init({ podCidr: 'keep' })

const rows = [['command', 'takes, s', 'exit code', 'load of the machine']]
for (const command of commands) {
  const startedMs = performance.now()
  const { code } = await operator.migrate(command.split(' '))
  rows.push([command, ((performance.now() - startedMs) / 1000).toFixed(1), `${code}`, `${loadavg()[0]?.toFixed(1)}`])
}
console.log(table(rows, 120).join('\n'))
