/** The inventory and the run's folder are real files, and the cluster is simulated. */
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeEach, describe, expect, test, vi } from 'vitest'
import { loadInventory, openInventory } from '../../src/inventory/load.ts'
import { stepNamed } from '../../src/moves/checkpoints.ts'
import { resumeJob, rollbackJob, runJob } from '../../src/run/jobs.ts'
import { inventoryCopyOf } from '../../src/run/kept-files.ts'
import { refuseOtherInventory } from '../../src/run/plan-check.ts'
import { openForRollback } from '../../src/run/rollback-inventory.ts'
import { inventoryToTakeOver } from '../../src/run/run-to-go-on.ts'
import { planNow } from './base.ts'
import { inPlace } from './campaign.ts'
import { makeCluster } from './cluster/make.ts'
import { differences, endStateOf } from './end-state.ts'
import { networksOf, settle } from './in-place.ts'
import { arrive } from './play.ts'
import { Simulation } from './simulation.ts'
import { takeOver } from './take-over.ts'
import { twoNodes } from './two-nodes.ts'

const text = `${twoNodes}  values: { debug: { enabled: true } }
`
const folder = mkdtempSync(join(tmpdir(), 'edited-'))
afterAll(() => rmSync(folder, { recursive: true }))
const [file, stateDir, saved] = ['inventory.yaml', '.migrate', 'saved'].map((name) => join(folder, name))
const write = (content) => writeFileSync(file, content, { mode: 0o600 })
write(text)
writeFileSync(join(folder, 'broken.yaml'), 'hubble: {', { mode: 0o600 })

const scenario = { ...inPlace, servers: 1 }
const inventory = loadInventory(file, { checkFiles: true })
const untouched = new Simulation(makeCluster(scenario, 1))
const planned = await planNow(untouched, inventory, 'k3s-flannel-to-cilium-in-place', {})
const { run } = await runJob(inventory, planned, undefined)
const base = { scenario, simulation: untouched, run: { ...planned, inventory, runId: run.runId } }
const inTrial = untouched.fork()
expect(await arrive(inTrial, base, 'forward', 'trial')).toBe('arrived')
writeFileSync(run.journal.name, inTrial.disk.journal.lines.join(''), { mode: 0o600 })
cpSync(stateDir, saved, { recursive: true })

const person = { secrets: { ask: async () => '' }, note: vi.fn() }
const loseFolder = () => rmSync(stateDir, { recursive: true, force: true })
beforeEach(() => {
  person.note.mockClear()
  loseFolder()
  cpSync(saved, stateDir, { recursive: true })
})

const jobBack = async (to?: string) => rollbackJob(await openForRollback(file, undefined, person), person, { to })
const jobForward = () => resumeJob(openInventory(file, { checkFiles: true }), person, {})
async function goBack(to?: string) {
  const job = await jobBack(to)
  refuseOtherInventory(job.plan, job.inventory)
  expect([job.inventory.cilium, job.inventory.nodes]).toEqual([inventory.cilium, inventory.nodes])
  const simulation = inTrial.fork()
  const kept = to && stepNamed(job.plan.steps, to)
  expect(await arrive(simulation, { ...base, run: { ...base.run, inventory: job.inventory } }, 'back', kept)).toBe(
    'arrived',
  )
  return simulation
}
const onFlannel = { s1: 'flannel', a1: 'flannel' }

const edits = Object.entries({
  hubble: `${text}  hubble: true\n`,
  'probes.exclude': `${text}probes: { exclude: { ports: [3306] } }\n`,
  'a wrong key': `${text}probes: { exlude: [] }\ncanary: nobody\nfoo: 1\n`,
  'broken YAML': `${text}\thubble: [\n`,
  'a section twice': `${text}cilium:\n  hubble: true\n`,
  'another kind of move': text.replace('keep', '10.60.0.0/16').replace('true', 'false'),
  'files that are missing': `${text}  valuesFile: gone.yaml\n  chart: { path: gone.tgz }\n`,
  'a broken values file': `${text}  valuesFile: broken.yaml\n`,
})
const wrongNode = text.replace('cilium:', '  - { name: a2, role: worker }\ncilium:')

describe.each(edits)('the switch back after %s', (_name, edited) => {
  beforeEach(() => write(edited))

  test("with the run's folder", async () => {
    expect(networksOf(await goBack('proved'))).toEqual(onFlannel)
  })

  test('of a run that has no copy of its inventory', async () => {
    rmSync(inventoryCopyOf(run))
    expect((await jobBack('proved')).inventory.cilium).toEqual(inventory.cilium)
  })

  test('from another machine', async () => {
    loseFolder()
    const simulation = inTrial.fork()
    const written = inventoryToTakeOver(await openForRollback(file, undefined, person), 'rollback', 'proved')
    expect(written).not.toBeNull()
    const { go, planned: found } = await takeOver(simulation, base, written)
    expect(found.inventory.cilium).toMatchObject(inventory.cilium)
    expect(await go(simulation, 'back', 'proved')).toBe('arrived')
    expect(networksOf(simulation)).toEqual(onFlannel)
  })
})

test('a whole rollback undoes by what the run stored', async () => {
  write(`${text.replace('keep', '10.60.0.0/16')}  install: helm\n  tunnelPort: none\n`)
  const simulation = await goBack()
  await settle(simulation)
  expect(differences(endStateOf(untouched.state), endStateOf(simulation.state))).toEqual([])
  expect(person.note).toHaveBeenCalledWith(expect.stringMatching(/inventory.yaml:11:15 cilium.tunnelPort/))
})

test('what was excluded since is spared, also beside a mistake', async () => {
  write(`${text}probes: { exclude: { ports: [3306], names: [db] } }\n`)
  expect((await jobBack()).inventory.probes.exclude).toEqual({ namespaces: [], ports: [3306] })
})

test.each([
  ['nodes', wrongNode],
  ['ssh', `${text}ssh: { proxyjump: bastion }\n`],
])("a mistake under %s is never guessed at: only the run's copy repairs it", async (key, edited) => {
  write(edited)
  expect(networksOf(await goBack('proved'))).toEqual(onFlannel)
  loseFolder()
  await expect(jobBack('proved')).rejects.toThrow(new RegExp(`inventory.yaml:\\d+:\\d+ ${key}`))
})

test("the run's journal is never used for another cluster of the same name", async () => {
  write(wrongNode.replaceAll('.77.', '.78.'))
  await expect(jobBack('proved')).rejects.toThrow('nodes[2]')
  write(text.replaceAll('.77.', '.78.'))
  // From this step on, other nodes are read over SSH for a take-over, which has a journal of its own.
  const { lines } = inTrial.disk.journal
  const count = lines.findIndex((line) => JSON.parse(line).stepId === 'origin-kept')
  writeFileSync(run.journal.name, lines.slice(0, count).join(''))
  await expect(jobBack()).rejects.toThrow('was made: nodes.s1, nodes.a1')
})

test('resume refuses an edit, and both ways that it names work', async () => {
  write(`${text}  hubble: true\n`)
  const { message, context } = await jobForward().catch((error) => error)
  expect(message).toContain('cilium.hubble')
  expect(networksOf(await goBack(/migrate rollback --to ([\w-]+)/.exec(context.next)[1]))).toEqual(onFlannel)
  cpSync(/copy of the inventory is (\S+)\. /.exec(context.next)[1], file)
  expect((await jobForward()).inventory).toEqual(inventory)
})
