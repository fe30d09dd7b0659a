/** Starts so many simulated nodes, 20 ms away, and prints how to reach them. They end when stdin does. */

import { script } from '../../src/access/ssh/run.ts'
import { collectScript } from '../../src/cluster/collect/collect.ts'
import { nodeFamilies } from '../../src/cluster/collect/schema.ts'
import { type Exec, fakeSshd } from '../../test/access/ssh/fake-sshd.ts'
import { makeCluster } from '../../test/simulator/cluster/make.ts'
import { runCommand } from '../../test/simulator/node/run-command.ts'

const cluster = makeCluster({ servers: 3, agents: 0, hostPort: false, flags: 'config' }, 1)
const { s1 } = cluster.nodes
if (s1 === undefined) throw new Error('there is no node')
const { argv, stdin } = script('facts', collectScript(nodeFamilies), ['s1'])
const facts = runCommand(cluster, s1, { argv, stdin: String(stdin), mode: 'read', timeoutMs: 0 }).stdout

/** Facts for the command that reads them. Any other is `true`. */
function answer({ command, accept }: Exec): void {
  const channel = accept()
  const [mark] = /<[\w-]{12}>/.exec(command) ?? []
  channel.resume().on('end', () => {
    if (mark !== undefined) channel.stderr.write(mark)
    if (mark !== undefined) channel.write(mark + facts)
    channel.exit(0)
    channel.end()
  })
}

const count = Number(process.argv[2])
const nodes = await Promise.all(Array.from({ length: count }, () => fakeSshd({ onExec: answer, roundTripMs: 20 })))
process.stdout.write(
  `${JSON.stringify(nodes.map(({ port, hostKey, identityFile }) => ({ port, hostKey, identityFile })))}\n`,
)
process.stdin.resume().on('end', () => Promise.all(nodes.map((node) => node.stop())).then(() => process.exit()))
