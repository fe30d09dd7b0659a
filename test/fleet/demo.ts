/** `npm run demo:fleet`: 24 simulated shops move as a fleet. The commands, the workers and PostgreSQL are the real ones. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mainFile, type Shop, shopName, simulatedFleet } from './support/fleet.ts'
import { drift } from './support/history.ts'

const regions = ['north', 'south', 'west']
const faults: Record<number, Partial<Shop>> = { 4: { fault: 'lose-line', lineMs: 2000 }, 11: { fault: 'lose-node' } }
const shops = Array.from({ length: 24 }, (_, index) => ({
  name: shopName(index),
  changeMs: 300,
  hasAgent: index % 6 === 5,
  entry: { labels: { region: regions[index % 3] } },
  ...faults[index],
}))
const say = (text: string): void => console.log(`\n# ${text}`)

process.on('SIGINT', () => process.exit(130))
say('Starting PostgreSQL and two workers, for 24 simulated shops.')
await using fleet = await simulatedFleet(shops, {
  waves: { largest: 8, trial: '1s', verifyFor: '1s' },
  reconnectFor: '5s',
})
await Promise.all(['w1', 'w2'].map((name) => fleet.worker(name)))

async function type(expected: number, ...args: string[]): Promise<void> {
  console.log(`\n$ migrate fleet ${args.join(' ')}`)
  const options = { cwd: fleet.folder, env: { ...process.env, MIGRATE_DATABASE_URL: '' }, stdio: 'inherit' } as const
  const [code] = await once(spawn(process.execPath, [mainFile, 'fleet', ...args], options), 'exit')
  if (code !== expected) throw new Error(`it ended with exit code ${code}, not ${expected}`)
}

say('Shops whose plans do the same form a group. Four shops have a second node.')
await type(0, 'plan')
for (const { id } of (await fleet.status()).groups) await type(0, 'approve', id, '--yes')
say(`After the approval, someone edits the K3s settings of ${shopName(19)}.`)
drift(fleet.inventoryOf(shopName(19)))
say(`${shopName(4)} will lose its connection for a moment, and ${shopName(11)} a node.`)
await type(1, 'run')
say('That shop needs a visit. The others go on.')
await type(3, 'resume')
await fleet.fleet('status', '--html', 'fleet.html')
const page = join(mkdtempSync(join(tmpdir(), 'fleet-page-')), 'fleet.html')
copyFileSync(join(fleet.folder, 'fleet.html'), page)
say(`The page, from migrate fleet status --html: ${page}`)
