/** No node is contacted: plans are made from saved facts. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { FailedError } from '../../src/base/errors.ts'
import type { Helm } from '../../src/cluster/chart/helm.ts'
import { sha256 } from '../../src/engine/json.ts'
import { foldState, type RunState } from '../../src/engine/state.ts'
import { loadInventory, openInventory } from '../../src/inventory/load.ts'
import { changedKeys } from '../../src/run/inventory-edits.ts'
import { runJob } from '../../src/run/jobs.ts'
import { keepDownload, lostChartOf } from '../../src/run/kept-download.ts'
import { inventoryToGoOn } from '../../src/run/kept-files.ts'
import { refuseOtherInventory } from '../../src/run/plan-check.ts'
import { choose, planFrom } from '../../src/run/planning.ts'
import { typed } from '../stored/samples.ts'
import { memoryBackups } from '../support/memory-backups.ts'
import { someFacts } from '../support/some-facts.ts'

const secret = 'correct-horse-battery'
let folder: string
const path = (name: string) => join(folder, name)
const put = (name: string, text: string) => writeFileSync(path(name), text, { mode: 0o600 })
const edit = (from: string, to: string) =>
  put('inventory.yaml', readFileSync(path('inventory.yaml'), 'utf8').replace(from, to))
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'kept-files-'))
  const nodes = Object.values(someFacts().nodes).map(({ name, address, unit }) => ({ name, address, role: unit.role }))
  const cilium = '{ version: 1.17.6, chart: { path: chart.tgz }, valuesFile: values.yaml }'
  put('inventory.yaml', `cluster: { name: lab }\nnodes: ${JSON.stringify(nodes)}\ncilium: ${cilium}\n`)
  put('chart.tgz', 'planned')
  put('values.yaml', `hubble: { enabled: true }\nazure: { clientSecret: ${secret} }\n`)
})
afterEach(() => rmSync(folder, { recursive: true }))

async function begun(runbook?: string) {
  const inventory = loadInventory(path('inventory.yaml'), { checkFiles: true })
  const facts = { ...someFacts(), cluster: 'lab' }
  const plan = planFrom(facts, inventory, await choose(inventory, runbook, {}))
  const { run, file } = await runJob(inventory, { plan, facts }, undefined)
  const notes: string[] = []
  const goOn = async (direction: RunState['direction'], state = foldState([])) => {
    const opened = openInventory(path('inventory.yaml'), { checkFiles: true })
    const found = await inventoryToGoOn(opened, run, file, { direction, state, note: (note) => notes.push(note) })
    refuseOtherInventory(plan, found)
    return found.cilium
  }
  /** As 0.6.0 left it. */
  const withoutCopies = () => rmSync(join(run.backupsDir, 'cluster'), { recursive: true })
  const changed = async () => {
    const opened = openInventory(path('inventory.yaml'), { checkFiles: true })
    const found = await inventoryToGoOn(opened, run, file, { direction: 'forward', state: foldState([]), note() {} })
    return changedKeys(opened, found, run, file)
  }
  return { run, plan, changed, facts, cilium: inventory.cilium, notes, goOn, withoutCopies }
}

const removeFiles = () => {
  for (const name of ['chart.tgz', 'values.yaml']) rmSync(path(name))
}
const replaceFiles = () => {
  put('chart.tgz', 'newer')
  put('values.yaml', 'hubble: { enabled: false }\n')
}

test.each([removeFiles, replaceFiles])('a run goes on with its copies after %o', async (spoil) => {
  const { cilium, notes, goOn } = await begun()
  await goOn('forward')
  expect(notes).toEqual([])
  spoil()
  const { chart, wanted } = await goOn('forward')
  expect(wanted).toEqual(cilium.wanted)
  expect('path' in chart && readFileSync(chart.path, 'utf8')).toBe('planned')
  expect(notes).toEqual([expect.stringContaining('values.yaml has changed or is gone')])
  expect(await typed(['status', '-i', path('inventory.yaml')])).toMatchObject({ code: 0, stderr: '' })
})

test("only the backups have the values file's secret, and only for their owner", async () => {
  const { run } = await begun()
  const files = readdirSync(path('.migrate'), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name))
    .filter((file) => readFileSync(file, 'utf8').includes(secret))
  expect(files.map((file) => [relative(run.dir, file), statSync(file).mode & 0o777])).toEqual([
    ['backups/cluster/values-file.json', 0o600],
  ])
})

const joins = ['}]', '},{"name":"a9","role":"agent","address":"192.0.2.99"}]']

test.each([
  ['a default is written out', ['version:', 'tunnelPort: 8473, version:'], []],
  ['another version', ['1.17.6', '1.17.7'], ['cilium.version']],
  ['a value', ['version:', 'values: { debug: { enabled: true } }, version:'], ['cilium.values.debug']],
  ['a new node', joins, ['nodes.a9']],
])('an edit of the inventory is named by its key: %s', async (_edit, [from, to], keys) => {
  const { changed } = await begun()
  edit(from, to)
  expect(await changed()).toEqual(keys)
})

test('an edit of a value that the plan hides is noticed too', async () => {
  edit('version:', 'values: { db_pass: one }, version:')
  const { changed, goOn } = await begun()
  edit('db_pass: one', 'db_pass: two')
  expect(await changed()).toEqual(['cilium.values.db_pass'])
  await expect(goOn('forward')).rejects.toThrow('has changed since plan')
})

test('of a run that an earlier release began, only a change of the nodes can be named', async () => {
  const { changed, run } = await begun()
  rmSync(join(run.backupsDir, 'cluster/inventory.json'))
  edit(joins[0], joins[1])
  expect(await changed()).toEqual(['nodes.a9'])
  edit('1.17.6', '1.17.7')
  expect(await changed()).toBeNull()
})

test('an inventory that has changed is refused on the way forward', async () => {
  const { goOn } = await begun()
  removeFiles()
  edit('1.17.6', '1.17.7')
  await expect(goOn('forward')).rejects.toThrow('has changed since plan')
})

describe('a run without copies', () => {
  test('gets them while the files are there', async () => {
    const { cilium, goOn, withoutCopies } = await begun()
    withoutCopies()
    await goOn('forward')
    removeFiles()
    expect(await goOn('forward')).toMatchObject({ wanted: cilium.wanted, chart: { sha256: sha256('planned') } })
  })

  test('knows its chart by the plan, and keeps no other', async () => {
    const { run, goOn, withoutCopies } = await begun()
    withoutCopies()
    put('chart.tgz', 'newer')
    expect((await goOn('forward')).chart).toEqual({ path: path('chart.tgz'), sha256: sha256('planned') })
    expect(readdirSync(join(run.backupsDir, 'cluster'))).toEqual([
      'inventory.json',
      'inventory.yaml',
      'values-file.json',
    ])
  })

  test('is rolled back without its values file, until a stage has begun', async () => {
    const { plan, notes, goOn, withoutCopies } = await begun()
    withoutCopies()
    removeFiles()
    await goOn('rollback')
    expect(notes).toEqual([expect.stringContaining('could not check its other settings')])
    await expect(goOn('forward')).rejects.toThrow('has no copy of it')
    const stepId = plan.steps.find(({ phaseId }) => phaseId === 'hubble')?.stepId ?? ''
    const inStage = foldState([{ kind: 'step-started', stepId, seq: 0, time: '', prev: '' }])
    await expect(goOn('rollback', inStage)).rejects.toThrow('has no copy of it')
    edit(someFacts().nodes.s1?.address ?? '', '192.0.2.9')
    await expect(goOn('rollback')).rejects.toThrow('has changed since plan')
  })
})

test('a chart from a repository is kept, and used only when no helm gets it any more', async () => {
  edit('{ path: chart.tgz }', '{ repo: "https://charts.invalid" }')
  const { plan, facts } = await begun()
  const gives = { here: false, s1: true }
  const helms = (['here', 's1'] as const).map(
    (where): Helm => ({
      where,
      pull: async (repo, version) => {
        if (!gives[where]) throw new FailedError('no route')
        return Buffer.from(`${repo} ${version}`)
      },
      each: async () => [],
    }),
  )
  const backups = memoryBackups()
  const notes: string[] = []
  await keepDownload({ plan, facts, backups, helms }, (note) => notes.push(note))
  const lost = () => lostChartOf(backups, helms)('https://charts.invalid', '1.17.6')
  expect([await lost(), notes]).toEqual([null, []])
  gives.s1 = false
  expect(String((await lost())?.content)).toBe('https://charts.invalid 1.17.6')

  await keepDownload({ plan, facts, backups: memoryBackups(), helms }, (note) => notes.push(note))
  expect(notes).toEqual([expect.stringContaining('keeps no copy of the chart')])
})
