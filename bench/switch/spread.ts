/**
 * Measures the spread of a switch: from the first route that changes on any node to the last (docs/measurements.md#what-it-costs).
 * The nodes are namespaces with sshd, a keeper and ten pods, and no K3s. Every second one is 25 to 100 ms away. Routes are read every 10 ms.
 * Beside it, the same nodes are told "now". Run it as root: npx node bench/switch/spread.ts [--nodes 100] [--ranges N] [--times 3]
 * It exits with 1 when a spread is over 0.5 s.
 */
import { loadavg } from 'node:os'
import { parseArgs } from 'node:util'
import { decide } from '../../src/moves/in-place/decision.ts'
import type { Network } from '../../src/moves/in-place/facts.ts'
import { tell } from '../../src/moves/in-place/program.ts'
import { standingBy } from '../../src/moves/in-place/standby.ts'
import { switchToCilium, switchToFlannel } from '../../src/moves/in-place/switch-together.ts'
import { table } from '../../src/report/table.ts'
import { inOwnNamespaces, longestDelayMs, makeCluster, task } from './cluster.ts'

const mostSpreadMs = 500

const { values } = parseArgs({
  options: {
    nodes: { type: 'string', default: '100' },
    ranges: { type: 'string' },
    times: { type: 'string', default: '3' },
  },
})
function numberOf(option: keyof typeof values, least: number, most: number): number {
  const number = Number(values[option] ?? least)
  if (Number.isInteger(number) && number >= least && number <= most) return number
  console.error(`--${option} takes a whole number from ${least} to ${most}`)
  process.exit(2)
}
const count = numberOf('nodes', 1, 1_000)
const ranges = numberOf('ranges', count, 2_000)
const times = numberOf('times', 1, 20)

await inOwnNamespaces()
const loadBefore = loadavg()[0]?.toFixed(1)
const { world, places, spreadMs } = await makeCluster(count, ranges)
await Promise.all(places.map(({ name, layout }) => standingBy.apply(world, name, layout, task)))

async function now(network: Network): Promise<void> {
  const ever = 999_999_999_999
  const request = { network, atMs: 0, forMs: ever, earlyMs: ever, lateMs: ever }
  await Promise.all(world.nodes.names.map((node) => tell(world, node, 'propose', request, 60_000)))
  await decide(world.kube, network)
}

const ways = [
  // In place of the probes: long enough for the lease to need renewing.
  {
    title: 'migrate, to Cilium',
    work: () => switchToCilium(world, task, ({ signal }) => world.clock.sleep(12_000, signal)),
  },
  { title: 'migrate, to flannel', work: () => switchToFlannel(world, task) },
  { title: '"now", to Cilium', work: () => now('cilium') },
  { title: '"now", to flannel', work: () => now('flannel') },
].map((way) => ({ ...way, runs: [] as { spreadMs: number; tookMs: number; cpuMs: number }[] }))

for (let time = 0; time < times; time++)
  for (const { title, work, runs } of ways) {
    const [startedMs, cpu] = [performance.now(), process.cpuUsage()]
    const spread = await spreadMs(work)
    console.error(`${title}: ${spread} ms`)
    const { user, system } = process.cpuUsage(cpu)
    runs.push({ spreadMs: spread, tookMs: performance.now() - startedMs, cpuMs: (user + system) / 1000 })
  }

console.log(`${count} nodes with routes to ${ranges}, up to ${longestDelayMs} ms away. Load before: ${loadBefore}\n`)
const rows = ways.map(({ title, runs }) => [
  title,
  ...(['spreadMs', 'tookMs', 'cpuMs'] as const).map((key) =>
    runs.map((run) => (run[key] / 1000).toFixed(2)).join(' · '),
  ),
])
console.log(table([['', 'spread, s', 'duration, s', "migrate's CPU time, s"], ...rows], 120).join('\n'))
process.exit(ways.slice(0, 2).every(({ runs }) => runs.every((run) => run.spreadMs <= mostSpreadMs)) ? 0 : 1)
