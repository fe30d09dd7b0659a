/**
 * Measures how long it takes to read all facts of 100 simulated nodes, 20 ms away, beside `pssh true` on them
 * (docs/measurements.md). Installs pssh if it is missing. Run it as root: npm run bench:facts
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { openNodes } from '../src/access/ssh/nodes.ts'
import { createRedactor } from '../src/access/ssh/secrets.ts'
import { mustRun } from '../src/base/program.ts'
import { collect } from '../src/cluster/collect/collect.ts'
import { nodeFamilies } from '../src/cluster/collect/schema.ts'
import type { InventoryNode } from '../src/inventory/schema.ts'
import { installMissing } from '../src/lab/host.ts'
import { systemClock } from '../src/run/connections.ts'
import { sideBySide } from './support/side-by-side.ts'

/** In a process of its own, as pssh is. */
async function readFacts(inventory: { nodes: InventoryNode[] }): Promise<void> {
  const secrets = { ask: () => Promise.reject(new Error('no questions are expected')) }
  const nodes = openNodes(inventory, { secrets, redactor: createRedactor(), mode: 'read' })
  const options = { nodeNames: nodes.names, clock: systemClock }
  await Promise.all(
    inventory.nodes.map(({ name, address }) => collect(nodes.get(name), nodeFamilies, { ...options, address })),
  )
  await nodes.close()
}

async function compare(self: string): Promise<void> {
  await installMissing([['pssh', '/usr/bin/parallel-ssh']], 'it is measured beside migrate', console.log)
  const simulation = spawn(process.execPath, [join(import.meta.dirname, 'support/simulated-nodes.ts'), '100'], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  const folder = mkdtempSync(join(tmpdir(), 'bench-'))
  try {
    const [line] = await once(simulation.stdout, 'data')
    const made: { port: number; hostKey: string; identityFile: string }[] = JSON.parse(String(line))
    const [inventory, hosts, known] = [join(folder, 'inventory.json'), join(folder, 'hosts'), join(folder, 'known')]
    const nodes = made.map((ssh, at) => ({ name: `n${at}`, role: 'server', address: '127.0.0.1', ssh }))
    writeFileSync(inventory, JSON.stringify({ nodes }))
    writeFileSync(hosts, made.map(({ port }) => `127.0.0.1:${port}\n`).join(''))
    writeFileSync(known, made.map(({ port, hostKey }) => `[127.0.0.1]:${port} ${hostKey}\n`).join(''))
    const options = `-i ${made[0]?.identityFile} -o UserKnownHostsFile=${known}`
    // As src/cli/main.js has it.
    const env = { NODE_COMPILE_CACHE: join(folder, 'compiled') }
    await sideBySide(
      'facts of 100 nodes, 20 ms away',
      { name: 'migrate', run: () => mustRun([process.execPath, self, inventory], { env }) },
      [{ name: 'pssh true', run: () => mustRun(['parallel-ssh', '-h', hosts, '-x', options, 'true']), most: 1.5 }],
    )
  } finally {
    simulation.stdin.end()
    rmSync(folder, { recursive: true })
  }
}

const [, self = '', inventory] = process.argv
if (inventory === undefined) await compare(self)
else await readFacts(JSON.parse(readFileSync(inventory, 'utf8')))
