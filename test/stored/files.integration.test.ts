import { appendFileSync, existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { afterAll, describe, expect, test } from 'vitest'
import { loadFacts } from '../../src/cli/files.ts'
import { formats } from '../../src/engine/formats.ts'
import { journalFile, readJournal } from '../../src/engine/journal.ts'
import { sha256 } from '../../src/engine/json.ts'
import { readPlanFile } from '../../src/engine/plan-file.ts'
import { readBaseline } from '../../src/evidence/baseline/baselines.ts'
import { loadInventory } from '../../src/inventory/load.ts'
import { flowsLacking } from '../../src/run/flows.ts'
import { releases, unpack } from './samples.ts'

const json = (path: string) => JSON.parse(readFileSync(path, 'utf8'))
const journalIn = (stateDir: string) => `${stateDir}/rely/runs/${readdirSync(`${stateDir}/rely/runs`)[0]}/journal.jsonl`

describe.each(releases)('what %s stored', (release) => {
  const sample = unpack(release)
  const { path, migrate, cluster, unfinished } = sample
  afterAll(() => sample[Symbol.dispose]())

  test('its facts open whole, and give a plan', async () => {
    expect(await loadFacts(path('facts.json'), sample.inventory())).toMatchObject(json(path('facts.json')))
    const { stdout, stderr } = await migrate('plan', '--facts', path('facts.json'), '--json')
    expect(stderr).toBe('')
    expect(JSON.parse(stdout).steps.length).toBeGreaterThan(30)
  })

  // Not every sample has one.
  if (existsSync(path('baseline.json')))
    test('its baseline opens whole, and can be diagnosed', async () => {
      expect(await readBaseline(path('baseline.json'), cluster)).toMatchObject(json(path('baseline.json')))
      const baseline = await readBaseline(path('baseline.json'), cluster)
      expect(flowsLacking(baseline)).toMatchObject(baseline.flows ? [] : [{ id: 'flows-compared', atWorst: 'warns' }])
      const { stdout, stderr } = await migrate('diagnose', '--baseline', path('baseline.json'), '--json')
      expect([JSON.parse(stdout).kind, stderr]).toEqual(['diagnose', ''])
    })

  test('its plan is shown as it was written', async () => {
    const { code, stdout, stderr } = await migrate('plan', '--show', path('plan.json'), '--json')
    expect(JSON.parse(stdout)).toMatchObject(json(path('plan.json')).plan)
    expect(code).toBe(0)
    expect(stderr).not.toMatch(/error|changed/)
  })

  test.each([
    [unfinished, ['resume', 'rollback']],
    ['finished', ['rollback']],
  ])('its %s run has a status and a report', async (run, next) => {
    const status = await migrate('status', '--json', '--state-dir', path(run))
    expect(JSON.parse(status.stdout).runs).toMatchObject([{ next }])
    expect(await migrate('report', '--state-dir', path(run))).toMatchObject({ code: 0, stderr: '' })
  })
})

test('a plan that would now do something else names its release and the command that plans again', async () => {
  using sample = unpack('0.1.0-35bf5ba')
  const plan = sample.path('plan.json')
  const { code, stderr } = await sample.migrate('run', plan, '--yes')
  expect(code).toBe(2)
  expect(stderr).toContain('was made by migrate 0.1.0')
  expect(stderr).toContain(`next: Make a new plan: migrate plan -o ${plan}\n`)
  expect(stderr).not.toMatch(/changed/)
})

test.each([
  [['plan', '--facts'], 'plan.json', 'is a plan, not a facts file', 'migrate plan --show'],
  [['plan', '--facts'], 'baseline.json', 'is a baseline, not a facts file', 'migrate verify --baseline'],
  [['plan', '--show'], 'facts.json', 'is a facts file, not a plan', 'migrate plan --facts'],
  [['run', '--yes'], 'facts.json', 'is a facts file, not a plan', 'migrate plan --facts'],
  [['diagnose', '--baseline'], 'plan.json', 'is a plan, not a baseline', 'migrate plan --show'],
])('%j with %s says what the file is, and which command takes it', async (command, name, what, use) => {
  using sample = unpack('0.1.0-e328a44')
  const file = sample.path(name)
  const { code, stderr } = await sample.migrate(...command, file)
  expect(stderr.trimEnd().split('\n')).toEqual([`error: ${file} ${what}`, expect.stringContaining(`${use} ${file}`)])
  expect(code).toBe(2)
})

test('a journal of format 1 is read as written by 0.1.0', async () => {
  using sample = unpack('0.1.0-35bf5ba')
  const entries = await readJournal(journalFile(journalIn(sample.path('finished'))))
  expect(entries.filter(({ kind }) => kind === 'run-started' || kind === 'resumed')).toMatchObject([
    { kind: 'run-started', format: 1, toolVersion: '0.1.0' },
    { kind: 'resumed', format: 1, toolVersion: '0.1.0' },
  ])
})

describe('a file of a later release asks for an update, and is not blamed', () => {
  const sample = unpack('0.1.0-e328a44')
  afterAll(() => sample[Symbol.dispose]())
  const edited = (name: string, change: (content: ReturnType<typeof json>) => void) => {
    const content = json(sample.path(name))
    change(content)
    writeFileSync(sample.path(`later-${name}`), JSON.stringify(content), { mode: 0o600 })
    return sample.path(`later-${name}`)
  }
  const unnamed = /was written by a later release of migrate, and this is/
  const named = /was written by migrate 99\.0\.0, and this is/

  test('an inventory', async () => {
    appendFileSync(sample.path('inventory.yaml'), 'format: 1\n')
    const file = sample.path('later.yaml')
    const text = readFileSync(sample.path('inventory.yaml'), 'utf8')
    writeFileSync(file, text.replace('format: 1', `format: ${formats.inventory + 1}`), { mode: 0o600 })
    expect(sample.inventory().cluster.name).toBe('rely')
    expect(() => loadInventory(file, { checkFiles: false })).toThrow(unnamed)
  })

  test('facts and baselines', async () => {
    const facts = edited('facts.json', (file) => Object.assign(file, { format: formats.facts + 1 }))
    await expect(loadFacts(facts, sample.inventory())).rejects.toThrow(unnamed)
    const baseline = edited('baseline.json', (file) => Object.assign(file, { format: formats.baseline + 1 }))
    await expect(readBaseline(baseline, 'rely')).rejects.toThrow(unnamed)
  })

  test.each([{ format: formats.plan + 1 }, { newKey: true }])('a plan with %o', async (keys) => {
    const file = edited('plan.json', ({ plan }) => Object.assign(plan, { toolVersion: '99.0.0', ...keys }))
    await expect(readPlanFile(file)).rejects.toThrow(named)
  })

  test.each([
    ['another format', 'killed', [{ format: formats.journal + 1 }]],
    ['a new kind of record', 'finished', [{ format: formats.journal }, { kind: 'new' }]],
  ])('a journal with %s', async (_what, run, records) => {
    const file = journalIn(sample.path(run))
    for (const record of records) {
      const lines = readFileSync(file, 'utf8').trimEnd().split('\n')
      const envelope = { seq: lines.length, time: '2030-01-01T00:00:00.000Z', prev: sha256(lines.at(-1) ?? '') }
      const resumed = 'kind' in record ? {} : { kind: 'resumed', operator: 'bob', toolVersion: '99.0.0' }
      appendFileSync(file, `${JSON.stringify({ ...envelope, ...resumed, ...record })}\n`)
    }
    await expect(readJournal(journalFile(file))).rejects.toThrow(named)
  })
})
