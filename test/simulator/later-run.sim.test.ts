/** What the commands offer after a later run has applied the values. The runs' folders are real, and the cluster is simulated. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, onTestFinished, test } from 'vitest'
import { statusOf } from '../../src/api/status.ts'
import { openRunStore } from '../../src/engine/run-store.ts'
import { loadInventory } from '../../src/inventory/load.ts'
import { nodesText } from '../../src/report/node-table.ts'
import { rollbackJob } from '../../src/run/jobs.ts'
import { keepFiles } from '../../src/run/kept-files.ts'
import { openForRollback } from '../../src/run/rollback-inventory.ts'
import { openRollback, readRollback } from '../../src/run/rollback-unfinished.ts'
import { typed } from '../stored/samples.ts'
import { inPlace } from './campaign.ts'
import { makeCluster } from './cluster/make.ts'
import { accessOf } from './operator/context.ts'
import { Site } from './owner/site.ts'
import { Story } from './sick/story.ts'
import { Simulation } from './simulation.ts'
import { twoNodes } from './two-nodes.ts'

const folder = mkdtempSync(join(tmpdir(), 'later-'))
afterAll(() => rmSync(folder, { recursive: true }))
const file = join(folder, 'inventory.yaml')
function written(content: string) {
  writeFileSync(file, content, { mode: 0o600 })
  return loadInventory(file, { checkFiles: true })
}

const site = new Site(new Simulation(makeCluster({ ...inPlace, servers: 1 }, 1)), written(twoNodes))
const store = await openRunStore(site.inventory.stateDir, 'simulated')
async function runAndStore() {
  expect(await site.type('run')).toBeNull()
  const [{ of, disk }] = site.runs
  const run = await store.createRun(of.runId, { plan: of.plan, facts: of.facts })
  await keepFiles(run, site.inventory)
  const storeJournal = () => writeFileSync(run.journal.name, disk.journal.lines.join(''), { mode: 0o600 })
  storeJournal()
  return storeJournal
}
await runAndStore()
writeFileSync(join(folder, 'values.yaml'), 'kubeProxyReplacement: true\nenvoy: { enabled: false }\n', { mode: 0o600 })
site.inventory = written(`${twoNodes}  valuesFile: values.yaml\n`)
const storeJournal = await runAndStore()

test('a checkpoint of the move is refused, with the command that leads to flannel', async () => {
  const person = { note() {} }
  const job = rollbackJob(await openForRollback(file, undefined, person), person, { to: 'before-switch' })
  await expect(job).rejects.toMatchObject({
    message: "the last run only changed Cilium's values, and has no checkpoint before-switch. Nothing was changed",
    context: { next: expect.stringContaining('migrate rollback --to flannel') },
  })
})

test('--to names a run, and the move takes the later runs along', async () => {
  const [values, move] = await store.runs()
  const person = { note() {} }
  const jobTo = async (to: string) => rollbackJob(await openForRollback(file, undefined, person), person, { to })
  expect(await jobTo(`before-${values.runId}`)).toMatchObject({ run: { runId: values.runId }, later: [] })
  expect(await jobTo(`before-${move.runId}`)).toMatchObject({ later: [{ run: { runId: values.runId } }] })
})

test.each([
  ['a mistake in the values', 'values.yaml', 'run'],
  ['a mistake in the inventory', 'inventory.yaml', 'run'],
  ['nothing to resume', null, 'resume'],
])(
  'after a command that was refused for %s, a rollback leaves the finished runs alone',
  async (_why, broken, command) => {
    const [{ runId, dir }] = await store.runs()
    const path = join(folder, broken ?? 'values.yaml')
    const text = readFileSync(path, 'utf8')
    onTestFinished(() => {
      writeFileSync(path, text)
      rmSync(join(dir, 'superseded'))
    })
    if (broken) writeFileSync(path, `${text}probes: [\n`)
    expect(await typed([command, '--yes', '-i', file])).toMatchObject({ code: 2 })
    const { code, stdout } = await typed(['rollback', '--yes', '-i', file])
    expect([code, stdout]).toEqual([
      0,
      expect.stringMatching(/^Nothing to undo: the last run or resume changed nothing/),
    ])
    expect(stdout).toContain(
      `migrate rollback --to before-${runId}\nTo go back to flannel: migrate rollback --to flannel\n`,
    )
    expect(statusOf('simulated', await store.runs(), null).runs[0].next).toEqual([`rollback --to before-${runId}`])
  },
)

test('status offers flannel while the rollback of that run is not finished', async () => {
  const story = new Story(site)
  for (const event of ['agent-crashes:all', 'wait 60s', 'rollback']) await story.play(event)
  storeJournal()
  const [{ simulation, inventory }, open] = [site, await openRollback(store)]
  const read = await simulation.drive(() =>
    simulation.process('alice', (one) => readRollback(accessOf(one, inventory), open)),
  )
  expect(nodesText(read, { colour: false, width: 400 })).toContain(
    'To continue it, run: migrate rollback. To go back to flannel instead, run: migrate rollback --to flannel\n',
  )
})
