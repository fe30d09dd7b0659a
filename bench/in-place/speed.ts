/**
 * Measures a move in place beside the same changes in a script (docs/measurements.md). It makes a real practice cluster of a server
 * and an agent, and removes it at the end. First `migrate` goes to the trial and back while nothing else happens, which also warms the
 * caches for both. Then it moves and rolls back. The script comes last, because it has no way back. Exit code 1: an aim was missed.
 * Run it as root, with the variables of docs/testing.md#a-real-k3s: npx node bench/in-place/speed.ts
 */

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { openBuilds } from '../../src/access/program/builds.ts'
import { exitCodes } from '../../src/base/errors.ts'
import { helmChartObject } from '../../src/changes/release/installers.ts'
import { readPlanFile } from '../../src/engine/plan-file.ts'
import { loadInventory } from '../../src/inventory/load.ts'
import { namespace } from '../../src/lab/scenarios/manifests.ts'
import { adoptingConflist } from '../../src/moves/in-place/adopted.ts'
import { decisionObjects } from '../../src/moves/in-place/decision.ts'
import { layoutSchema, standByRequest } from '../../src/moves/in-place/layout.ts'
import { table } from '../../src/report/table.ts'
import { operatorOf } from '../../test/lab/support/default-k3s/operator.ts'
import { freshLab, realK3s, takeDown } from '../../test/lab/support/fresh-lab.ts'
import { say, sshConfig } from '../support/bench-lab.ts'
import { sideBySide } from '../support/side-by-side.ts'
import { isProven } from './figures.ts'
import { observe } from './observe.ts'
import { show } from './show.ts'
import { stepsOf } from './steps.ts'
import { addWorkload } from './workload.ts'

const labName = 'bench-speed'
await using cleanUp = new AsyncDisposableStack()
cleanUp.defer(() => takeDown(labName))
const lab = await freshLab({
  name: labName,
  k3s: await realK3s(),
  servers: 1,
  agents: 1,
  disabled: ['traefik', 'metrics-server', 'local-storage'],
  twin: { summary: 'no pods', minNodes: 2, workload: () => ({ pods: 0, objects: [namespace('empty')] }) },
  say,
})
await addWorkload(lab)
const operator = await operatorOf(lab)
await operator.init({ podCidr: 'keep' })
const folder = join(lab.stateDir, 'by-hand')

const planFile = join(folder, 'plan.json')
mkdirSync(folder, { recursive: true })
const plan = () => operator.must('plan', '-o', planFile)

/** What a person would have written beforehand. It comes from a plan, so that both ways install the same. */
async function writeFiles(): Promise<void> {
  const write = (name: string, text: string) => writeFileSync(join(folder, name), text)
  await plan()
  const { steps } = (await readPlanFile(planFile)).plan
  const tasksOf = (id: string) => steps.find(({ stepId }) => stepId === id)?.tasks ?? []
  const valuesOf = (id: string) =>
    z.object({ after: z.object({ values: z.string() }) }).parse(tasksOf(id)[0]?.change).after.values
  writeFileSync(join(folder, 'program.gz'), await openBuilds(say)(process.arch === 'x64' ? 'amd64' : 'arm64'))
  for (const { target, change } of tasksOf('keeper')) {
    const layout = layoutSchema.parse(change)
    const address = lab.nodes.find(({ name }) => name === target)?.address
    write(`stand-by-${address}`, JSON.stringify(standByRequest(layout, 'flannel')))
    write('plug-in', JSON.stringify({ pluginFolder: layout.pluginFolder, configuration: adoptingConflist }))
  }
  write('decision.json', JSON.stringify({ apiVersion: 'v1', kind: 'List', items: decisionObjects('flannel') }))
  const { chart } = loadInventory(join(operator.home, 'inventory.yaml'), { checkFiles: true }).cilium
  const chartContent = readFileSync('path' in chart ? chart.path : '', 'base64')
  write('chart.json', JSON.stringify(helmChartObject({ chartContent }, valuesOf('cilium-beside'))))
  write('values.json', JSON.stringify({ spec: { valuesContent: valuesOf('cilium-alone') } }))
}

/** Both ways work under the same probe, and while pods are replaced. */
async function observedMs(what: string, work: () => Promise<unknown>): Promise<number> {
  const figures = await observe(lab, work)
  say(`${what}\n${show(figures)}`)
  // Cilium carries no multicast.
  const gaps = figures.paths.flatMap(({ name, longestGap }) => (name.startsWith('multicast') ? [] : longestGap.ms))
  const lost = figures.held.flatMap((one) => one.lost).length
  const starts = figures.newcomers.map((pod) => pod.startedAfterMs ?? (isProven(pod) ? 0 : Number.POSITIVE_INFINITY))
  process.stdout.write(
    `${what}: longest gap ${Math.max(...gaps)} ms, ${lost} open connections lost, slowest start of a pod ${seconds(Math.max(...starts))} s\n`,
  )
  return figures.tookMs
}

async function script(): Promise<void> {
  const file = join(import.meta.dirname, '../support/by-hand.sh')
  const addresses = lab.nodes.map(({ address }) => address)
  const { code, stdout, stderr } = await lab.run(['sh', file, sshConfig(lab), folder, ...addresses])
  say(stdout)
  if (code !== 0) throw new Error(`${file} exited with ${code}: ${stderr}`)
}

async function backToFlannel(): Promise<void> {
  await observedMs('the rollback', () => operator.must('rollback', '--to', 'flannel', '--yes'))
  await writeFiles()
}

const seconds = (ms: number) => (ms / 1000).toFixed(1)

/** Prints when the trial came, and where the time went. @returns ms until the trial */
function profile(what: string, beganMs: number): number {
  const steps = stepsOf(operator, beganMs)
  const rows = [...Map.groupBy(steps, ({ phase }) => phase)].map(([phase, own]) => {
    const lasted = own.map(({ id, fromMs, untilMs }) => ({ id, ms: untilMs - fromMs }))
    const long = lasted.filter(({ ms }) => ms >= 500).map(({ id, ms }) => `${id} ${seconds(ms)}`)
    return [phase, seconds(lasted.reduce((sum, { ms }) => sum + ms, 0)), long.join(', ')]
  })
  const { fromMs = 0, untilMs = 0 } = steps.find(({ id }) => id === 'trial') ?? {}
  const trial = `the trial came after ${seconds(fromMs - beganMs)} s, and was verified after ${seconds(untilMs - beganMs)} s`
  const lines = table([['phase', 's', 'steps of 0.5 s and more'], ...rows], 120)
  process.stdout.write(`${what}: ${trial}\n${lines.join('\n')}\n\n`)
  return fromMs - beganMs
}

async function move(): Promise<void> {
  const beganMs = Date.now()
  await operator.must('run', planFile, '--yes')
  profile('under the probe', beganMs)
}

await plan()
const idleMs = Date.now()
await operator.ends(exitCodes.stopped, ['run', planFile, '--until', 'trial', '--yes'])
if (profile('on an idle cluster', idleMs) > 60_000) process.exitCode = 1
await operator.must('rollback', '--yes')

/** The goal of docs/measurements.md. */
const mostTimesTheScript = 1.15

await sideBySide(
  'a move in place',
  { name: 'migrate', prepare: plan, run: () => observedMs('migrate', move) },
  [{ name: 'script', prepare: backToFlannel, run: () => observedMs('the script', script), most: mostTimesTheScript }],
  { times: 1 },
)
