/** Which run a new one finishes first. The inventory, the values and the run's folder are real files. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeEach, expect, test, vi } from 'vitest'
import { loadInventory, openInventory } from '../../src/inventory/load.ts'
import { runEndText } from '../../src/report/run-end.ts'
import { makeWayJob, runJob } from '../../src/run/jobs.ts'
import { refuseOtherInventory } from '../../src/run/plan-check.ts'
import { planNow } from './base.ts'
import { inPlace } from './campaign.ts'
import { makeCluster } from './cluster/make.ts'
import { contextOf, unattended } from './operator/context.ts'
import { arrive, runState } from './play.ts'
import { Simulation } from './simulation.ts'
import { twoNodes } from './two-nodes.ts'

const text = `${twoNodes}  valuesFile: values.yaml
`
const values = 'envoy: { enabled: false }\nextraArgs: [--a]\n'
const folder = mkdtempSync(join(tmpdir(), 'changed-'))
afterAll(() => rmSync(folder, { recursive: true }))
const file = join(folder, 'inventory.yaml')
const write = (name: string, content: string) => writeFileSync(join(folder, name), content, { mode: 0o600 })
function writeBoth() {
  write('inventory.yaml', text)
  write('values.yaml', values)
}
writeBoth()
beforeEach(writeBoth)

const scenario = { ...inPlace, servers: 1 }
const inventory = loadInventory(file, { checkFiles: true })
const moved = new Simulation(makeCluster(scenario, 1))
const planned = await planNow(moved, inventory, 'your-cilium', {})
const { run } = await runJob(inventory, planned, undefined)
const base = { scenario, simulation: moved, run: { ...planned, inventory, runId: run.runId } }
expect(await arrive(moved, base, 'forward', 'move')).toBe('arrived')

const person = { secrets: { ask: async () => '' }, note: vi.fn() }
function jobBefore(simulation: Simulation, runbook = 'your-cilium') {
  writeFileSync(run.journal.name, simulation.disk.journal.lines.join(''), { mode: 0o600 })
  const [inventoryDigest] = loadInventory(file, { checkFiles: true }).digests
  return makeWayJob(openInventory(file, { checkFiles: true }), person, { ...planned.plan, runbook, inventoryDigest })
}

test.each([
  ['values.yaml', values.replace('--a', '--b')],
  ['inventory.yaml', `${text}  loadBalancerPool: 192.168.77.240-192.168.77.250\n`],
])('after an edit of %s, the run is finished with its own settings, and without its stages', async (name, edited) => {
  write(name, edited)
  const simulation = moved.fork()
  const job = await jobBefore(simulation)
  refuseOtherInventory(job.plan, job.inventory)
  const of = { ...base.run, inventory: job.inventory }
  await simulation.drive(() =>
    simulation.process('alice', (process) =>
      job.work(contextOf(process, of, simulation.disk, unattended('stop')), person),
    ),
  )
  expect((await runState(simulation)).finished).toBe('done')
  expect(simulation.state.cilium.release.values).toBe(moved.state.cilium.release.values)
  expect(person.note).not.toHaveBeenCalled()
})

test('no run is finished for the same values, for another runbook, or in the middle of a stage', async () => {
  expect(await jobBefore(moved)).toBeNull()
  write('values.yaml', 'envoy: { enabled: false }\n')
  expect(await jobBefore(moved, 'cilium-to-flannel')).toBeNull()
  const simulation = moved.fork()
  expect(await arrive(simulation, base, 'forward', 'unproved-values')).toBe('arrived')
  expect(await jobBefore(simulation)).toBeNull()
})

test('at the end of a stage, the last line says which command takes which values', () => {
  const journal = moved.disk.journal.lines.map((line) => JSON.parse(line))
  const end = { plan: planned.plan, journal, attempts: [], before: null, after: null, beforehand: [] }
  expect(runEndText(end, 300)).toMatch(/changed your values: migrate run\. .*began with: migrate resume/)
})
