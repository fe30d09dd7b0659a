/**
 * Measures what a keeper takes in a quiet trial, beside that of an earlier commit of 0.29 or later (docs/measurements.md#what-it-costs).
 * Run it as root: npx node bench/switch/idle.ts [COMMIT]. It exits with 1 over 0.2 % of a core, or over 20 MB.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { mustRun } from '../../src/base/program.ts'
import { decide } from '../../src/moves/in-place/decision.ts'
import { table } from '../../src/report/table.ts'
import { inOwnNamespaces, makeCluster, task } from './cluster.ts'

const [commit = '318c86aa'] = process.argv.slice(2)
const [root, earlier] = [join(import.meta.dirname, '../..'), '/mnt/earlier']
const measuredS = 120

await inOwnNamespaces()
const { world, places } = await makeCluster(2, 3)
const unpack =
  'mkdir $1 && git -c safe.directory=* archive $0 src package.json | tar -xC $1 && ln -s $PWD/node_modules $1'
await mustRun(['sh', '-fec', unpack, commit, earlier], { cwd: root })
for (const [at, { name, layout }] of places.entries()) {
  const { standingBy } = await import(`${at === 0 ? root : earlier}/src/moves/in-place/standby.ts`)
  await standingBy.apply(world, name, layout, task)
}
await decide(world.kube, 'cilium')

const read = (node: number | undefined, file: string) => readFileSync(`/proc/${node}/root${file}`, 'utf8').trim()
for (const { pid } of places) while (read(pid, '/run/cni-migrate-handover/network') !== 'cilium') await sleep(100)
const keepers = places.map(({ pid }) => read(pid, '/run/cni-migrate-handover.service.pid'))
/** In 1/100 s: its own, and that of the programs which it has started. */
const ticksOf = (pid: string) =>
  readFileSync(`/proc/${pid}/stat`, 'utf8')
    .split(' ')
    .slice(13, 17)
    .reduce((sum, one) => sum + Number(one), 0)
const before = keepers.map(ticksOf)
await sleep(measuredS * 1000)
const used = keepers.map((pid, at) => ({
  percent: (ticksOf(pid) - (before[at] ?? 0)) / measuredS,
  mb: Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) * 0.001024,
}))

const rows = used.map(({ percent, mb }, at) => [at === 0 ? 'now' : commit, percent.toFixed(2), mb.toFixed(1)])
console.log(table([[`in ${measuredS} s`, '% of a core', 'resident, MB'], ...rows], 120).join('\n'))
process.exit(used.slice(0, 1).every(({ percent, mb }) => percent <= 0.2 && mb <= 20) ? 0 : 1)
