/** What the commands offer after a later run has applied the values. The runs' folders are real, and the cluster is simulated. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { openRunStore } from '../../src/engine/run-store.ts'
import { loadInventory } from '../../src/inventory/load.ts'
import { nodesText } from '../../src/report/node-table.ts'
import { rollbackJob } from '../../src/run/jobs.ts'
import { keepFiles } from '../../src/run/kept-files.ts'
import { openForRollback } from '../../src/run/rollback-inventory.ts'
import { openRollback, readRollback } from '../../src/run/rollback-unfinished.ts'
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
