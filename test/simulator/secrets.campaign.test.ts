import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { parse } from 'yaml'
import { CommandLog, logged } from '../../src/access/ssh/logging.ts'
import { createRedactor } from '../../src/access/ssh/secrets.ts'
import { readJournal } from '../../src/engine/journal.ts'
import type { Json } from '../../src/engine/json.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { formatPlanFile } from '../../src/engine/plan-file.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { reportPage } from '../../src/report/html/page.ts'
import { jsonRenderer } from '../../src/report/json-renderer.ts'
import { planMarkdown } from '../../src/report/plan-markdown.ts'
import { changesText, planText } from '../../src/report/plan-text.ts'
import { plainRenderer } from '../../src/report/renderer.ts'
import { statusText } from '../../src/report/status-text.ts'
import { acceptingTunnelPort, type Base, planNow, prepare } from './base.ts'
import { expectKilledAnywhere } from './killed-anywhere.ts'
import { emptyDisk, journalBytes } from './operator/disk.ts'
import { currentProcess, OperatorProcess } from './operator/process.ts'
import { Planted, plantInCluster, plantInInventory } from './planted-secrets.ts'
import { type Alter, type End, play, runState } from './play.ts'
import type { Simulation } from './simulation.ts'

const planted = new Planted()
const wide = { colour: false, width: 200, maxDiffLines: Number.POSITIVE_INFINITY, verbose: true }

/** Everything that was written or shown, by what it is. */
const written = new Map<string, string>()
const write = (what: string) => (text: string) => void written.set(what, (written.get(what) ?? '') + text)

let logs: string
let moved: { simulation: Simulation; base: Base; end: End; inValues: string[] }
beforeAll(async () => {
  logs = mkdtempSync(join(tmpdir(), 'secrets-'))
  const log = new CommandLog(logs, createRedactor())
  const { node } = OperatorProcess.prototype
  vi.spyOn(OperatorProcess.prototype, 'node').mockImplementation(function (this: OperatorProcess, name) {
    return logged(node.call(this, name), log)
  })
  const shape = { servers: 3, agents: 0, hostPort: false, flags: 'mixed' } as const
  const made = await prepare({ ...shape, order: 'staged', tunnelPort: 8473 })
  const { simulation } = made
  const inventory = plantInInventory(made.run.inventory, planted)
  const inValues = [...planted.byPlace.keys()]
  plantInCluster(simulation.state, planted)
  const base = await planned(simulation, { ...made, run: { ...made.run, inventory } }, 'k3s-flannel-to-cilium', {})
  const end = await run(simulation, base, 'forward')
  await keep(simulation, base)
  moved = { simulation, base, end, inValues }
})
afterAll(() => {
  vi.restoreAllMocks()
  rmSync(logs, { recursive: true })
})

async function planned(simulation: Simulation, { run, scenario }: Base, runbook: string, params: Json): Promise<Base> {
  const { plan, facts } = await planNow(simulation, run.inventory, runbook, params)
  expect(plan.findings.filter(isBlocking)).toEqual([])
  const shown = [planText(plan, wide), changesText(plan, plan.steps, wide), planMarkdown(plan)].join('\n')
  write(`the plan of ${runbook}`)(formatPlanFile({ plan, facts }) + shown)
  return { scenario, simulation, run: { ...run, plan, facts, runId: runbook } }
}

/** Runs or rolls back as far as it gets, and keeps all that is said meanwhile. */
async function run(simulation: Simulation, base: Base, what: 'forward' | 'back', diesIn?: string): Promise<End> {
  const now = () => simulation.state.nowMs
  const renderers = [plainRenderer(write('the screen'), now), jsonRenderer(write('--json'), now)]
  const watched: Alter = (context) => ({
    ...context,
    emit: (event) => {
      for (const renderer of renderers) renderer.handle(event)
      if (event.kind === 'task-started' && event.stepId === diesIn) currentProcess.getStore()?.die()
    },
  })
  const end = await play(simulation, base, what, 'stop', watched)
  write('the error')(JSON.stringify(end))
  await simulation.idle(60_000)
  return end
}

/** What the run has on the operator's disk, and what is made of it. */
async function keep(simulation: Simulation, { run: { runId, plan, inventory } }: Base): Promise<void> {
  const { disk } = simulation
  const bytes = journalBytes(disk)
  const never = () => Promise.reject(new Error('only read'))
  const journal = await readJournal({ name: 'journal', read: async () => bytes, append: never, cut: never })
  const record = (name: string) => JSON.parse(disk.files[`records/${name}.json`]?.text ?? 'null') as Facts | null
  write(`the journal of ${runId}`)(Buffer.from(bytes).toString())
  for (const [path, { text }] of Object.entries(disk.files)) write(path)(text)
  const summary = { runId, dir: '/simulated', state: await runState(simulation) }
  write('status')(
    statusText(inventory.cluster.name, [summary], disk.lock && { owner: disk.lock, mayBeAlive: true }, 200),
  )
  const nothing = { policies: null, pairs: [], beforehand: [], baseline: null, verification: null, comparison: null }
  const data = {
    ...nothing,
    flows: null,
    toolVersion: '0',
    madeAt: new Date(0).toISOString(),
    runId,
    runDir: '/simulated',
  }
  write('the report')(reportPage({ ...data, plan, journal, before: record('before'), after: record('after') }))
}

/** Where a secret was found, except in the backups. */
function leaks(): string[] {
  for (const file of readdirSync(logs)) write(`the log ${file}`)(readFileSync(join(logs, file), 'utf8'))
  return [...written]
    .filter(([what]) => !what.startsWith('backups/'))
    .flatMap(([what, text]) => planted.foundIn(text).map((place) => `${what}: ${place}`))
}

/** The values that Cilium really has. */
const chartOf = ({ state }: Simulation) =>
  state.objects['HelmChart kube-system/cilium']?.spec as { valuesContent: string }

test('secrets from 24 places of a cluster are only in the backups, and Cilium gets its own all the same', () => {
  const { simulation, end, inValues } = moved
  expect(end).toBe('finished')
  expect(planted.byPlace.size).toBe(24)
  expect(planted.foundIn(chartOf(simulation).valuesContent)).toEqual(inValues)
  expect(leaks()).toEqual([])
  const backups = [...written].filter(([what]) => what.startsWith('backups/')).map(([, text]) => text)
  expect(planted.foundIn(backups.join('\n')).length).toBeGreaterThan(10)
})

test('secrets that only the cluster has survive a change of values, and a rollback after a kill', async () => {
  const { simulation, base } = moved
  simulation.disk = emptyDisk()
  const { inventory } = base.run
  const own = {
    ...base,
    run: { ...base.run, inventory: { ...inventory, cilium: { ...inventory.cilium, values: {} } } },
  }
  const chart = chartOf(simulation)
  chart.valuesContent += `# password: ${planted.at('a comment in the HelmChart')}\ningressController: {tls: {key: ${planted.at('the HelmChart')}}}\n`
  await simulation.idle(60_000)
  const before = chart.valuesContent

  const native = await planned(simulation, own, 'routing-mode-change', { to: 'native' })
  await expectKilledAnywhere(simulation, native, { parts: 8 })
  expect(await run(simulation, native, 'forward', 'routing-agents-1')).toBe('killed')
  expect(chartOf(simulation).valuesContent).toContain('routingMode: native')
  expect(await run(simulation, native, 'back')).toBe('rolled-back')
  expect(chartOf(simulation).valuesContent).toBe(before)
  await keep(simulation, native)

  simulation.disk = emptyDisk()
  expect(await run(simulation, native, 'forward', 'routing-agents-1')).toBe('killed')
  expect(await run(simulation, native, 'forward')).toBe('finished')
  const values = parse(before)
  expect(parse(chartOf(simulation).valuesContent)).toMatchObject({ ...values, routingMode: 'native' })
  await keep(simulation, native)
  expect(leaks()).toEqual([])
})

test('a secret that changed since the plan was made stops the run, and stays', async () => {
  const { simulation, base } = moved
  simulation.disk = emptyDisk()
  const tunnel = await planned(simulation, acceptingTunnelPort(base), 'routing-mode-change', { to: 'tunnel' })
  const chart = chartOf(simulation)
  chart.valuesContent = chart.valuesContent.replace(/clientSecret: .*/, `clientSecret: ${planted.at('a new secret')}`)
  const changed = chart.valuesContent
  await simulation.idle(60_000)
  expect(await run(simulation, tunnel, 'forward')).toEqual({
    error: expect.stringMatching(/values have changed since plan \S+ was made: azure\.clientSecret\. /),
  })
  expect(chartOf(simulation).valuesContent).toBe(changed)
  await keep(simulation, tunnel)
  expect(leaks()).toEqual([])
})
