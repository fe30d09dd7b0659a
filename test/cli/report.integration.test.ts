import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { migrate } from '../../src/cli/root-command.ts'
import { localLock } from '../../src/engine/local-lock.ts'
import { openRunStore } from '../../src/engine/run-store.ts'
import { type EvidenceKind, openBaselines } from '../../src/evidence/baseline/baselines.ts'
import { ToyMachine } from '../engine/toy/machine.ts'
import { someEvidence } from '../report/html/report-fixture.ts'

const lab = fileURLToPath(new URL('../../inventory/lab.yaml', import.meta.url))
let dir = ''
let said = ''
beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'report-'))
  said = ''
  const hear = (text: unknown) => {
    said += String(text)
    return true
  }
  vi.spyOn(process.stdout, 'write').mockImplementation(hear)
  vi.spyOn(process.stderr, 'write').mockImplementation(hear)
})
afterEach(async () => {
  vi.restoreAllMocks()
  await rm(dir, { recursive: true })
})

const report = (...args: string[]) => migrate(['report', '-i', lab, '--state-dir', dir, ...args])

async function finishedRun(runId: string, notBeforeMs = 0): Promise<ToyMachine> {
  const machine = new ToyMachine()
  await machine.clock.sleep(Math.max(0, notBeforeMs - machine.clock.nowMs()))
  const store = await openRunStore(dir, 'lab')
  const run = await store.createRun(runId, { plan: machine.plan, facts: machine.initial })
  await machine.run({ runId, locks: machine.owner(runId), journal: run.journal, records: run.records })
  return machine
}

const keepEvidence = (fromMs: number, kind: EvidenceKind = 'baseline') =>
  openBaselines(dir, 'lab').save({ ...someEvidence(fromMs, 25_000), cluster: 'lab' }, kind)

test("the newest run's report is written to its folder, readable only by the user", async () => {
  await finishedRun('r1')
  expect(await report()).toBe(0)
  const file = join(dir, 'lab/runs/r1/report.html')
  expect(said).toContain(`Saved the report of run r1 in ${file}\n`)
  // The toy has other facts.
  expect(said).toContain('records/before.json is skipped: it is from another version of migrate')
  expect((await stat(file)).mode & 0o777).toBe(0o600)
  const page = await readFile(file, 'utf8')
  expect(page).toMatch(/^<!doctype html>/)
  expect(page).toContain('Finished')
  expect(page).toContain('migrate baseline --duration 10m')
})

test('--run and -o choose the run and the file. Without a run, it fails', async () => {
  expect(await report()).toBe(2)
  expect(said).toContain('To start one: migrate run')
  await finishedRun('r1')
  const file = join(dir, 'mine.html')
  expect(await report('--run', 'r1', '-o', file, '--json')).toBe(0)
  expect(said).toContain(`${JSON.stringify({ kind: 'report', runId: 'r1', file })}\n`)
  expect(await report('-o', join(dir, 'none/mine.html'))).toBe(2)
  expect(said).toContain('none/mine.html cannot be written: ENOENT')
  expect(await report('--run', 'r2')).toBe(2)
  expect(said).toContain('Runs: r1')
})

test('a run that did not begin has nothing to report', async () => {
  const machine = new ToyMachine()
  const store = await openRunStore(dir, 'lab')
  await store.createRun('never', { plan: machine.plan, facts: machine.initial })
  expect(await report('--run', 'never')).toBe(2)
  expect(said).toContain('run never did not begin')
})

test('uses the newest evidence before the run and the newest after it, and names broken files', async () => {
  const { clock } = await finishedRun('r1')
  const untilMs = clock.nowMs()
  await keepEvidence(untilMs - 86_400_000)
  const before = await keepEvidence(untilMs - 7_200_000)
  await keepEvidence(untilMs - 3_600_000, 'after')
  await keepEvidence(untilMs + 30_000)
  const after = await keepEvidence(untilMs + 60_000, 'after')
  const broken = await keepEvidence(untilMs + 7_200_000)
  await writeFile(broken, '{"format":')
  expect(await report()).toBe(0)
  expect(said).toContain(`${broken} is skipped`)
  const page = await readFile(join(dir, 'lab/runs/r1/report.html'), 'utf8')
  expect(page).toContain(`<dt>Before</dt> <dd><code>${before}</code></dd>`)
  expect(page).toContain(`<dt>After</dt> <dd><code>${after}</code></dd>`)
})

test('ignores evidence from after the next run began', async () => {
  const { clock } = await finishedRun('r1')
  const untilMs = clock.nowMs()
  const own = await keepEvidence(untilMs + 60_000)
  await finishedRun('r2', untilMs + 3_600_000)
  await keepEvidence(untilMs + 86_400_000)
  expect(await report('--run', 'r1')).toBe(0)
  const page = await readFile(join(dir, 'lab/runs/r1/report.html'), 'utf8')
  expect(page).toContain(`<dt>After</dt> <dd><code>${own}</code></dd>`)
})

test('--live: a browser sees the run as it goes on, until it ends', async () => {
  const machine = new ToyMachine()
  const store = await openRunStore(dir, 'lab')
  const { journal, records } = await store.createRun('r1', { plan: machine.plan, facts: machine.initial })
  const [asked, answer] = [Promise.withResolvers<void>(), Promise.withResolvers<'go'>()]
  machine.operator.confirm = () => {
    asked.resolve()
    return answer.promise
  }
  const locks = { ...machine.owner('r1'), places: [localLock(store.lockFile)] }
  const running = machine.run({ runId: 'r1', locks, journal, records })
  await asked.promise
  const live = report('--live', '--json')
  await expect.poll(() => said).toContain('address')
  const { address } = JSON.parse(said)
  expect(await (await fetch(address)).text()).toMatch(/<p class="outcome running"><b>Running/)
  const changes = await fetch(`${address}/changes`)
  answer.resolve('go')
  await running
  expect(await live).toBe(0)
  expect(await changes.text()).toMatch(/<b>Finished.*event: end\ndata:\n\n$/s)

  expect(await report('--live')).toBe(2)
  expect(said).toContain('run r1 is not in progress, so there is nothing to show live')
})

test('following a run whose command was killed ends, and says what can be done', async () => {
  const machine = new ToyMachine()
  const store = await openRunStore(dir, 'lab')
  const run = await store.createRun('r1', { plan: machine.plan, facts: machine.initial })
  await machine.run({ runId: 'r1', locks: machine.owner('r1'), journal: run.journal, records: run.records })
  const journal = join(run.dir, 'journal.jsonl')
  const lines = (await readFile(journal, 'utf8')).trimEnd().split('\n')
  await writeFile(journal, `${lines.slice(0, -1).join('\n')}\n`)
  expect(await migrate(['status', '--follow', '-i', lab, '--state-dir', dir])).toBe(0)
  expect(said).toContain('migrate resume')
})
