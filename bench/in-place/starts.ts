/**
 * Counts the programs that `migrate` starts on the last node of a real practice cluster that is on flannel: in each step of a move
 * in place, and then for each family of facts. It leaves the cluster on Cilium. Not counted: the keeper, the CNI plugin, and the probe.
 * Run it as root, with strace: npx node bench/in-place/starts.ts LAB
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { mustRun } from '../../src/base/program.ts'
import { collectScript } from '../../src/cluster/collect/collect.ts'
import { nodeFamilies } from '../../src/cluster/collect/schema.ts'
import { find } from '../../src/lab/lab.ts'
import { leaderOf } from '../../src/lab/node.ts'
import { table } from '../../src/report/table.ts'
import { operatorOf } from '../../test/lab/support/default-k3s/operator.ts'
import { stepsOf } from './steps.ts'

const lab = find(process.argv[2])
const operator = await operatorOf(lab)
if (!operator.hasInventory()) await operator.init({ podCidr: 'keep' })
const systemd = String(leaderOf(lab.name, lab.nodes.at(-1)?.name ?? '')?.pid)
const sshd = (await mustRun(['pgrep', '-P', systemd, '-x', 'sshd'])).trim()
const traceFile = join(lab.stateDir, 'starts.trace')
const options = ['-f', '-ttt', '-z', '-e', 'trace=execve', '-e', 'signal=none', '-o', traceFile]

const traced = () =>
  [...readFileSync(traceFile, 'utf8').matchAll(/^\d+ +([\d.]+) execve\("([^"]+)"/gm)].map(([, seconds, path = '']) => ({
    atMs: Number(seconds) * 1000,
    program: basename(path),
  }))

function row(name: string, starts: ReturnType<typeof traced>): string[] {
  const most = [...Map.groupBy(starts, ({ program }) => program)].toSorted(([, a], [, b]) => b.length - a.length)
  const shown = most.filter(([program], at) => at < 5 || program === 'crictl')
  return [name, String(starts.length), shown.map(([program, all]) => `${all.length} ${program}`).join(', ')]
}
const print = (rows: string[][]) => process.stdout.write(`${table(rows, 120).join('\n')}\n\n`)

const planFile = join(lab.stateDir, 'starts-plan.json')
await operator.must('plan', '-o', planFile)
const strace = spawn('strace', [...options, '-p', sshd], { stdio: ['ignore', 'ignore', 'pipe'] })
const ended = once(strace, 'exit')
// It says when it has attached.
await once(strace.stderr, 'data')
const beganMs = Date.now()
await operator.must('run', planFile, '--yes').finally(() => strace.kill())
await ended
const all = traced()
const during = stepsOf(operator, beganMs).map(({ id, fromMs, untilMs }) =>
  row(
    id,
    all.filter(({ atMs }) => atMs >= fromMs && atMs < untilMs),
  ),
)
print([['step', 'starts', 'most often'], ...during.filter(([, count]) => count !== '0'), row('the whole run', all)])

const families: string[][] = []
for (const wanted of [...nodeFamilies.map((family) => [family]), nodeFamilies]) {
  await mustRun(['strace', ...options, 'nsenter', '-t', systemd, '-a', 'sh', '-c', collectScript(wanted)])
  // Without nsenter and the shell.
  families.push(row(wanted.length === 1 ? wanted.join() : 'all at once', traced().slice(2)))
}
print([['facts', 'starts', 'most often'], ...families])
