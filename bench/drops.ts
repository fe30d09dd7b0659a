/**
 * What the watcher of drops costs a node (docs/measurements.md), beside the same traffic without it. It needs a real practice
 * cluster in its trial, and replaces the watcher's table on the last node. Run it as root: npx node bench/drops.ts LAB
 */
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { shellFile } from '../src/base/shell-file.ts'
import { podSuffix } from '../src/cluster/flows/names.ts'
import { find } from '../src/lab/lab.ts'
import { deployment, namespace } from '../src/lab/scenarios/manifests.ts'
import { table } from '../src/report/table.ts'
import { onNode } from '../test/lab/support/lab-access.ts'
import { listPods } from './in-place/api.ts'
import { namespaceOfPod } from './in-place/places.ts'
import { applyAndWait, pause, sidesOf } from './in-place/workload.ts'

const lab = find(process.argv[2])
const { name: node, address } = sidesOf(lab).here
const program = shellFile(import.meta.url, '../src/cluster/flows/node/watcher.sh')
const watcher = (words: string[], stdin = '') => lab.exec(node, ['bash', '-c', program, 'flows', ...words], { stdin })

/** Flows, new connections a second. */
const loads = { usual: [200, 50], 'ten times the flows': [2_000, 500] }
const [withoutS, withS] = [30, 180]

const names = ['a', 'b', 'c', 'd', 'e']
const workloads = names.map((name) => deployment({ namespace: 'load', name }, [pause], { nodes: [node] }))
await applyAndWait(lab, [namespace('load'), ...workloads])
const pods = ((await listPods(lab))?.items ?? []).filter((pod) => pod.namespace === 'load')
const places = pods.map((pod) => `${namespaceOfPod(lab.name, pod)}=${pod.address}`)

const pairs = names.flatMap((from) => names.flatMap((to) => (from === to ? [] : `pod:load/${from} pod:load/${to}`)))
/** The flows of connect.py, as a plan lists them for the watcher. */
const worked = (flows: number) =>
  pairs
    .flatMap((pair) => Array.from({ length: flows / pairs.length }, (_, at) => `worked ${pair} 6 ${7000 + at}\n`))
    .join('')

/** In 1/100 s, which are percent of a core for a second. */
async function ticks(seconds: number): Promise<{ agent: number; service: number }> {
  const read = async () => {
    const script = `used() { for pid do cat /proc/$pid/stat; done | awk '{ sum += $14 + $15 + $16 + $17 } END { print sum + 0 }'; }
      main=$(systemctl show -p MainPID --value cni-migrate-drops)
      echo $(used $(pgrep -x cilium-agent)) $([ $main = 0 ] && echo 0 || used $main $(pgrep -x -P $main cilium-dbg))`
    const [agent = 0, service = 0] = (await onNode(lab, node, script)).split(' ').map(Number)
    return { agent, service }
  }
  const before = await read()
  await sleep(seconds * 1000)
  const after = await read()
  return { agent: (after.agent - before.agent) / seconds, service: (after.service - before.service) / seconds }
}

const rows: string[][] = []
for (const [name, load] of Object.entries(loads)) {
  const words = [join(import.meta.dirname, 'support/connect.py'), ...load.map(String), ...places]
  const traffic = spawn('python3', words, { stdio: 'inherit' })
  await watcher(['remove'])
  const without = await ticks(withoutS)
  await watcher(['start', '3600', podSuffix, address, ...lab.nodes.map((one) => one.address)], worked(load[0] ?? 0))
  const { agent, service } = await ticks(withS)
  const { stdout } = await watcher(['read'])
  traffic.kill()
  const flows = stdout.match(/^flow pod:load/gm)?.length ?? 0
  const blindS = /^record \d+ \d+ (\d+)/m.exec(stdout)?.[1] ?? ''
  rows.push([name, String(flows), blindS, ...[service, agent, without.agent].map((percent) => percent.toFixed(1))])
}
const head = ['', 'flows seen', `not listening, s of ${withS}`, 'watcher, % of a core', 'agent, %', 'agent alone, %']
process.stdout.write(`${table([head, ...rows], 140).join('\n')}\n`)
