/**
 * Measures the commit on a real cluster of a server and several agents, beside a plain restart of K3s and the commit of an earlier
 * release (docs/measurements.md). All three work under the probe of observe.ts, which keeps replacing pods.
 *
 * Each release moves a fresh cluster. On the first one, K3s restarts on flannel before that, one node after the other.
 *
 * Run it as root, with the variables of the real tests: npx node bench/in-place/commit.ts CLONE_OF_THE_EARLIER_RELEASE FOLDER [AGENTS]
 * The figures go into the folder, and a second run measures only what is missing there. It exits with 1 if the commit lost more than
 * the restart.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { exitCodes } from '../../src/base/errors.ts'
import { readPlanFile } from '../../src/engine/plan-file.ts'
import { type Lab, up } from '../../src/lab/lab.ts'
import { deployment, namespace } from '../../src/lab/scenarios/manifests.ts'
import { takesMs } from '../../src/report/plan-summary.ts'
import { table } from '../../src/report/table.ts'
import { operatorOf } from '../../test/lab/support/default-k3s/operator.ts'
import { realK3s, takeDown } from '../../test/lab/support/fresh-lab.ts'
import { onNode } from '../../test/lab/support/lab-access.ts'
import { buildProgramOf } from '../../test/support/earlier-release.ts'
import { say } from '../support/bench-lab.ts'
import { type Figures, isProven } from './figures.ts'
import { observe } from './observe.ts'
import { show } from './show.ts'
import { addWorkload, applyAndWait, space, web } from './workload.ts'

const name = 'commit'
const [clone, folder, agents = '5'] = process.argv.slice(2)
if (clone === undefined || folder === undefined)
  throw new Error('usage: npx node bench/in-place/commit.ts CLONE FOLDER [AGENTS]')
mkdirSync(folder, { recursive: true })

/** With few pods, and one pod of the Service `several` on each agent. */
async function freshCluster(): Promise<Lab> {
  await takeDown(name)
  const twin = { summary: 'the commit', minNodes: 5, workload: () => ({ pods: 0, objects: [namespace('empty')] }) }
  const disabled = ['traefik', 'metrics-server', 'local-storage'] as const
  const made = await up({ name, servers: 1, agents: Number(agents), disabled, twin, k3s: await realK3s(), say })
  const nodes = made.nodes.flatMap((node) => (node.role === 'agent' ? node.name : []))
  await addWorkload(made, 0, 0)
  await onNode(made, 's1', `k3s kubectl -n ${space} delete deployment several --cascade=foreground`)
  await applyAndWait(made, [
    deployment({ namespace: space, name: 'several', replicas: nodes.length }, web(), { nodes, apart: true }),
  ])
  return made
}

interface Measured extends Figures {
  /** The output of `migrate`. */
  said: string
  /** The plan's, for all that follows the trial. */
  estimateMs?: number | undefined
}

const fileOf = (part: string) => join(folder ?? '', `${part}.json`)

async function measure(lab: Lab, part: string, work: () => Promise<string>, estimateMs?: number): Promise<void> {
  say(`== ${new Date().toISOString().slice(11, 19)} ${part}`)
  let said = ''
  const figures = await observe(lab, async () => {
    said = await work()
  })
  say(show(figures))
  writeFileSync(fileOf(part), JSON.stringify({ ...figures, said, estimateMs } satisfies Measured))
}

/** systemctl returns when K3s has said that it is ready. */
async function restartAll(lab: Lab): Promise<string> {
  for (const node of lab.nodes)
    await onNode(lab, node.name, `systemctl restart k3s${node.role === 'agent' ? '-agent' : ''}`)
  return ''
}

async function measureCommit(lab: Lab, part: string, program?: string): Promise<void> {
  const operator = await operatorOf(lab, program)
  const plan = join(lab.stateDir, 'plan.json')
  await operator.init({ podCidr: 'keep' })
  await operator.must('plan', '-o', plan)
  await operator.ends(exitCodes.stopped, ['run', plan, '--until', 'trial', '--yes'])
  const { steps } = (await readPlanFile(plan)).plan
  const estimateMs = takesMs(steps.slice(steps.findIndex(({ stepId }) => stepId === 'trial') + 1))
  await measure(lab, part, () => operator.must('resume', '--yes'), estimateMs)
}

if (!existsSync(fileOf('commit'))) {
  const lab = await freshCluster()
  await measure(lab, 'restart', () => restartAll(lab))
  await measureCommit(lab, 'commit')
}
if (!existsSync(fileOf('earlier'))) {
  await buildProgramOf(clone)
  await measureCommit(await freshCluster(), 'earlier', resolve(clone, 'src/cli/main.js'))
}
await takeDown(name)

const seconds = (ms: number) => (ms / 1000).toFixed(0)
const sum = <One>(all: readonly One[], of: (one: One) => number) => all.reduce((sofar, one) => sofar + of(one), 0)
const lost = (paths: Figures['paths']) => sum(paths, ({ failed }) => failed)
const lostText = (paths: Figures['paths']) => `${lost(paths)} of ${sum(paths, ({ attempts }) => attempts)}`
/** Cilium carries no multicast. */
const requests = ({ paths }: Figures) => paths.filter((path) => !path.name.startsWith('multicast'))
const newPods = ({ newcomers, startedAt }: Figures) =>
  newcomers.filter(({ createdAt }) => (createdAt ?? '') >= startedAt)

const columns = ['restart', 'commit', 'earlier']
const measured = (part: string): Measured => JSON.parse(readFileSync(fileOf(part), 'utf8'))
const all = columns.map(measured)
const row = (title: string, of: (one: Measured) => string | number) => [title, ...all.map((one) => String(of(one)))]
const rows = [
  ['', 'a plain restart', 'this release', 'the earlier release'],
  row('time, s', ({ tookMs }) => seconds(tookMs)),
  row("the plan's estimate, s", ({ estimateMs }) => (estimateMs === undefined ? '' : seconds(estimateMs))),
  row('requests lost: the Service on all agents', ({ paths }) =>
    lostText(paths.filter((path) => path.name === 'Service, three backends')),
  ),
  row('requests lost: all paths', (one) => lostText(requests(one))),
  row(
    'open connections ended',
    ({ held }) => `${sum(held, (one) => one.lost.length)} of ${sum(held, (one) => one.connections)}`,
  ),
  row('forbidden, got through', ({ forbidden }) => sum(forbidden, (one) => one.gotThrough)),
  row('new pods', (one) => newPods(one).length),
  row('of those, never proved to work', (one) => newPods(one).filter((pod) => !isProven(pod)).length),
  row('longest from creation to start, s', (one) =>
    seconds(Math.max(...newPods(one).map((pod) => pod.startedAfterMs ?? 0))),
  ),
]
const [restart, commit] = [measured('restart'), measured('commit')]
const told = commit.said.split('\n').filter((line) => /\bwave\b|nodes at once|new pods?\b.*\d s\b/i.test(line))
console.log([...table(rows, 120), '', 'This release said:', ...told].join('\n'))
if (lost(requests(commit)) > lost(requests(restart))) process.exitCode = 1
