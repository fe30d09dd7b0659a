/**
 * Measures how long a migration and its rollback interrupt a practice cluster, beside a plain restart of K3s and a move by hand
 * (docs/measurements.md). Each run gets a new cluster: a real K3s with REAL_K3S and the others that `npm run test:real` takes.
 * `--keep` saves what shows where the seconds went: each run's journal and attempts, and the nodes' logs.
 * Run it as root: npx node bench/outage.ts [--times 1] [--servers 3] [--agents 0] [--keep FOLDER] [staged] [open] [closed] [by-hand]
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { z } from 'zod'
import { readRecordedAttempts } from '../src/evidence/outages/outage-probe.ts'
import { outagesOf } from '../src/evidence/outages/outages.ts'
import type { Lab } from '../src/lab/lab.ts'
import { table } from '../src/report/table.ts'
import { ciliumByHand } from '../test/lab/support/cilium-by-hand.ts'
import { restartK3s, watchControlPlane } from '../test/lab/support/control-plane.ts'
import { quietLab, takeDown } from '../test/lab/support/fresh-lab.ts'
import { onNode } from '../test/lab/support/lab-access.ts'
import { mustMigrate } from '../test/lab/support/migrate.ts'
import { journalFile } from '../test/lab/support/migrate-while.ts'
import { sshConfig } from './support/bench-lab.ts'

const byHand = join(import.meta.dirname, 'support/by-hand')
const byHandFolder = (lab: Lab): string => `${lab.stateDir}/by-hand`

const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`
const rows: string[][] = []
/** At once: this takes long, and what was measured should not be lost. */
function tell(row: string[]): void {
  rows.push(row)
  process.stderr.write(`${row.join(' · ')}\n`)
}

/** What the work interrupts. `probeFolder`: where the attempts are afterwards. */
async function measure(what: string, lab: Lab, work: () => Promise<unknown>, probeFolder: () => string): Promise<void> {
  const watch = await watchControlPlane(lab)
  const startedMs = Date.now()
  await work()
  const totalMs = Date.now() - startedMs
  const { awayMs } = await watch.stop()
  const { attempts } = await readRecordedAttempts(probeFolder())
  // Connections to the API end with the server behind them.
  const pairs = outagesOf(attempts.filter(({ atMs }) => atMs >= startedMs)).filter(
    ({ id, workedAtFirst }) => workedAtFirst && !id.includes('service:default/kubernetes'),
  )
  const to = (kind: string) => pairs.filter(({ id }) => (/>(service|dns):/.exec(id)?.[1] ?? 'pod') === kind)
  const longest = (some: typeof pairs) => {
    const outages = some.flatMap((pair) => pair.outages)
    const ended = outages.filter(({ endMs }) => endMs !== null).map(({ lengthMs }) => lengthMs)
    const notBack = outages.length - ended.length
    return `${seconds(Math.max(0, ...ended))}${notBack > 0 ? `, ${notBack} not back` : ''}`
  }
  tell([what, longest(to('pod')), longest(to('service')), longest(to('dns')), seconds(awayMs), seconds(totalMs)])
}

/** Not the whole folder of a run: its backups have secrets. */
async function keepRecords(lab: Lab, folder: string): Promise<void> {
  const journal = journalFile(lab)
  mkdirSync(folder, { recursive: true, mode: 0o700 })
  if (journal) cpSync(journal, join(folder, 'journal.jsonl'))
  cpSync(journal ? join(dirname(journal), 'probe') : byHandFolder(lab), join(folder, 'probe'), { recursive: true })
  const logs = 'journalctl -o short-iso-precise -u "k3s*"; cat /var/lib/rancher/k3s/agent/containerd/containerd.log; :'
  for (const { name } of lab.nodes) writeFileSync(join(folder, `${name}.log`), await onNode(lab, name, logs))
}

async function moveByHand(lab: Lab, folder: string): Promise<void> {
  const addresses = lab.nodes.map(({ address }) => address)
  const stdin = JSON.stringify(ciliumByHand(lab))
  const { code, stdout, stderr } = await lab.run([`${byHand}/move.sh`, sshConfig(lab), ...addresses], { stdin })
  writeFileSync(`${folder}/output`, stdout + stderr)
  if (code !== 0) throw new Error(`the move by hand ended with ${code}: ${stdout.slice(-2_000)}${stderr}`)
}

/** Works while connections between pods are tried, as a run does it. */
async function whileWatching(lab: Lab, folder: string, work: () => Promise<void>): Promise<void> {
  mkdirSync(folder)
  const inside = [`--net=/run/netns/${lab.operatorNamespace}`, '--', process.execPath]
  const args = [...inside, `${byHand}/watch-pairs.ts`, lab.inventoryFile, folder]
  const watch = spawn('nsenter', args, { stdio: ['pipe', 'pipe', 'inherit'] })
  const ended = once(watch, 'close')
  await Promise.race([once(watch.stdout, 'data'), ended])
  await work()
  watch.stdin.end()
  const [code] = await ended
  if (code !== 0) throw new Error(`the connections were not watched to the end: ${code}`)
}

function measureCommand(what: string, lab: Lab, ...args: string[]): Promise<void> {
  const newestRun = () => join(dirname(journalFile(lab) ?? ''), 'probe')
  return measure(what, lab, () => mustMigrate(lab, ...args, '--yes'), newestRun)
}

const live = ['run', '--runbook', 'k3s-flannel-to-cilium-live', '--policies']
const ways = {
  async staged(lab: Lab) {
    await measureCommand('all at once', lab, 'run')
    // With Cilium installed, as when a move stops K3s.
    const { awayMs } = await restartK3s(lab)
    tell(['restart of K3s on all nodes', '-', '-', '-', seconds(awayMs), '-'])
    await measureCommand('rollback', lab, 'rollback')
  },
  open: (lab: Lab) => measureCommand('node by node, policies open', lab, ...live, 'open'),
  closed: (lab: Lab) => measureCommand('node by node, policies closed', lab, ...live, 'closed'),
  async 'by-hand'(lab: Lab) {
    const folder = byHandFolder(lab)
    const move = () => whileWatching(lab, folder, () => moveByHand(lab, folder))
    await measure('by hand', lab, move, () => folder)
  },
}

const count = (usual: string) => ({ type: 'string', default: usual }) as const
const options = { times: count('1'), servers: count('3'), agents: count('0'), keep: { type: 'string' } as const }
const { values, positionals } = parseArgs({ options, allowPositionals: true })
const whole = z.coerce.number().int().min(0)
const { times, ...size } = z.object({ times: whole, servers: whole, agents: whole }).parse(values)
const way = z.enum(['staged', 'open', 'closed', 'by-hand'])
// The imitation lacks commands of kubectl that the move by hand uses.
const possible = process.env.REAL_K3S ? way : way.exclude(['by-hand'])
const chosen = z.array(possible).parse(positionals.length > 0 ? positionals : possible.options)

for (let time = 0; time < times; time++) {
  for (const one of chosen) {
    const name = `bench-${one}`
    try {
      const lab = await quietLab({ name, ...size })
      await ways[one](lab)
      if (values.keep !== undefined) await keepRecords(lab, join(values.keep, `${one}-${time + 1}`))
    } finally {
      await takeDown(name)
    }
  }
}
const head = ['', 'longest outage of a pair of pods', 'Services', 'DNS', 'control plane away', 'whole run']
process.stdout.write(`${table([head, ...rows], 120).join('\n')}\n`)
