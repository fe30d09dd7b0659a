/**
 * What the trial costs a node (docs/measurements.md#what-it-costs), on a real practice cluster of a server and an agent that is on
 * flannel. The server gets the watcher of 0.11.3 for comparison. It leaves the cluster on Cilium.
 * Each figure is four minutes of keeper and watcher, and of what Cilium's agent takes more than without a watcher.
 * Run it as root: npx node bench/in-place/trial.ts LAB
 */
import { spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { exitCodes } from '../../src/base/errors.ts'
import { find } from '../../src/lab/lab.ts'
import { deployment, namespace } from '../../src/lab/scenarios/manifests.ts'
import { table } from '../../src/report/table.ts'
import { operatorOf } from '../../test/lab/support/default-k3s/operator.ts'
import { onNode } from '../../test/lab/support/lab-access.ts'
import { median } from '../support/side-by-side.ts'
import { ask, listPods } from './api.ts'
import { namespaceOfPod } from './places.ts'
import { applyAndWait, pause, sidesOf } from './workload.ts'

const lab = find(process.argv[2])
const { here, there } = sidesOf(lab)
const sides = [
  { ...here, release: 'now' },
  { ...there, release: '0.11.3' },
]
const [flows, perSecond, starts] = [200, 50, 9]
/** A watcher begins with savings, which it has spent by the last window. */
const windowsS = { without: 60, 'at first': 240, later: 240 }
const print = (rows: string[][]) => console.log(`${table(rows, 140).join('\n')}\n`)

const loadOf = (node: string) => ['a', 'b', 'c', 'd', 'e'].map((name) => `${name}-on-${node}`)
const workloads = sides.flatMap(({ name: node }) =>
  loadOf(node).map((name) => deployment({ namespace: 'load', name }, [pause], { nodes: [node] })),
)
await applyAndWait(lab, [namespace('load'), ...workloads])
const podsOn = async (node: string) =>
  ((await listPods(lab))?.items ?? []).filter((pod) => pod.namespace === 'load' && pod.node === node && !pod.isEnding)
const traffic = await Promise.all(
  sides.map(async ({ name }) => {
    const places = (await podsOn(name)).map((pod) => `${namespaceOfPod(lab.name, pod)}=${pod.address}`)
    const words = [join(import.meta.dirname, '../support/connect.py'), `${flows}`, `${perSecond}`, ...places]
    return spawn('python3', words, { stdio: 'inherit' })
  }),
)
process.on('exit', () => traffic.map((one) => one.kill()))

const operator = await operatorOf(lab)
if (!operator.hasInventory()) await operator.init({ podCidr: 'keep' })
await operator.ends(exitCodes.stopped, ['run', '--until', 'trial', '--yes'])

/** In percent of a core, with the programs that each has started; and the seconds in which drops can have been missed. */
async function used(node: string, seconds: number) {
  const script = `used() { for pid do cat /proc/$pid/stat; done | awk '{ sum += $14 + $15 + $16 + $17 } END { print sum + 0 }'; }
    of() { main=$(systemctl show -P MainPID cni-migrate-$1); [ $main = 0 ] && echo 0 || used $main $(pgrep -x -P $main cilium-dbg); }
    echo $(used $(pgrep -x cilium-agent)) $(of drops) $(of handover) $(awk '/^record/ { print $4 }' /run/cni-migrate-drops/table)`
  const read = async () => (await onNode(lab, node, script)).split(' ').map(Number)
  const before = await read()
  await sleep(seconds * 1000)
  const [agent = 0, watcher = 0, keeper = 0, blindS = 0] = (await read()).map((one, at) => one - (before[at] ?? 0))
  return { agent: agent / seconds, watcher: watcher / seconds, keeper: keeper / seconds, blindS }
}
const usedOnBoth = (seconds: number) => Promise.all(sides.map(({ name }) => used(name, seconds)))

for (const { name } of sides) await onNode(lab, name, 'systemctl stop cni-migrate-drops')
const without = await usedOnBoth(windowsS.without)
await onNode(lab, here.name, 'systemctl start cni-migrate-drops')
const earlier = readFileSync(join(import.meta.dirname, '../../test/fixtures/stored/on-nodes-0.11.3/watcher'), 'utf8')
const naming = ['-[a-z0-9]+-[a-z0-9]+$', there.address, here.address, there.address]
await lab.exec(there.name, ['bash', '-c', earlier.trimEnd(), 'flows', 'start', '3600', ...naming], { stdin: '' })
const rows = [['', 'in % of a core', 'keeper', 'watcher', 'agent', 'agent alone', 'the trial', 'drops can be missed']]
for (const when of ['at first', 'later'] as const) {
  for (const [at, { agent, watcher, keeper, blindS }] of (await usedOnBoth(windowsS[when])).entries()) {
    const alone = without[at]?.agent ?? 0
    const all = keeper + watcher + agent - alone
    const figures = [keeper, watcher, agent, alone, all].map((percent) => percent.toFixed(2))
    rows.push([sides[at]?.release ?? '', when, ...figures, `${blindS} of ${windowsS[when]} s`])
    if (at === 0 && when === 'later' && all > 2) process.exitCode = 1
  }
}
print(rows)
for (const one of traffic) one.kill()

/** By the kubelet's own measure: from seeing a pod until it runs. */
async function startMs(): Promise<number> {
  async function sumMs() {
    const metrics = (await ask(lab, 'GET', `/api/v1/nodes/${here.name}/proxy/metrics`))?.text ?? ''
    return 1000 * Number(/^kubelet_pod_start_duration_seconds_sum\S* (\S+)/m.exec(metrics)?.[1])
  }
  const all: number[] = []
  for (let time = 0; time < starts; time++) {
    const [beforeMs, [pod]] = [await sumMs(), await podsOn(here.name)]
    await ask(lab, 'DELETE', `/api/v1/namespaces/load/pods/${pod?.name}`)
    await applyAndWait(lab, workloads)
    all.push((await sumMs()) - beforeMs)
  }
  return median(all)
}
const inTrialMs = await startMs()
await operator.must('resume', '--yes')
const aloneMs = await startMs()
print([
  [`median of ${starts}, ms`, 'in the trial', 'on Cilium alone', 'times as long'],
  ['a pod starts', inTrialMs.toFixed(0), aloneMs.toFixed(0), (inTrialMs / aloneMs).toFixed(2)],
])
if (!(inTrialMs <= 1.2 * aloneMs)) process.exitCode = 1
