import { PassThrough } from 'node:stream'
import { stripVTControlCharacters } from 'node:util'
import { expect, test } from 'vitest'
import type { EngineEvent } from '../../src/engine/events.ts'
import { eventText, waitingFor } from '../../src/report/event-text.ts'
import { findingsText } from '../../src/report/findings-text.ts'
import { eventLineSchema, jsonRenderer } from '../../src/report/json-renderer.ts'
import { liveRenderer } from '../../src/report/live-renderer.ts'
import { plainRenderer } from '../../src/report/renderer.ts'
import { planFixture } from './plan-fixture.ts'

const [gate, record, , servers] = planFixture.steps
if (!gate || !record || !servers) throw new Error('fixture')
const stepId = servers.stepId

/** A run that meets everything a run can meet. Each event stands for one moment of the clock, 4 s apart. */
const history: EngineEvent[] = [
  { kind: 'run-started', runId: 'r1', plan: planFixture, resumed: true },
  { kind: 'lock-taken', places: ['lock', 'node s1'], unasked: ['lease'], tookOver: true },
  { kind: 'journal-mended', line: 12, asideName: 'journal.torn-1' },
  { kind: 'step-started', step: gate },
  ...Array.from({ length: 6 }, (_, n): EngineEvent => {
    const findings = [{ level: 'blocks' as const, title: 'etcd', target: 's2', detail: 'does not vote' }]
    return { kind: 'gate-waiting', stepId: gate.stepId, remainingMs: 60_000 - n * 4000, findings }
  }),
  { kind: 'gate-passed', stepId: gate.stepId, findings: [{ level: 'warns', title: 'Disk', detail: 'slow' }] },
  { kind: 'checkpoint', stepId: gate.stepId },
  { kind: 'step-started', step: record },
  { kind: 'recorded', stepId: record.stepId, name: 'before', file: 'records/before.json' },
  { kind: 'checkpoint', stepId: record.stepId },
  { kind: 'step-asked', step: servers },
  { kind: 'step-answered', stepId, answer: 'go' },
  { kind: 'step-started', step: servers },
  { kind: 'wave-started', stepId, targets: ['a1', 'a2'], left: 3 },
  { kind: 'task-in-doubt', stepId, target: 's1' },
  { kind: 'task-started', stepId, target: 's1', taskId: 't1', summary: 'stop k3s.service', timeoutMs: 120_000 },
  { kind: 'task-said', stepId, target: 's1', message: 'deactivating \u001b[2J' },
  { kind: 'task-done', stepId, target: 's1', durationMs: 7240 },
  { kind: 'task-found-done', stepId, target: 's2' },
  { kind: 'drift', stepId, target: 's3', moved: [{ path: '$.unit', before: 'k3s', now: undefined }] },
  { kind: 'stop-requested' },
  { kind: 'task-started', stepId, target: 's3', taskId: 't3', summary: 'stop k3s.service', timeoutMs: 120_000 },
  { kind: 'task-failed', stepId, target: 's3', error: 'connection lost', inDoubt: true },
  { kind: 'stopped', reason: 'stopped before: Stop K3s on the servers' },
  { kind: 'rollback-started', runId: 'r1', to: null, steps: [{ stepId, targets: ['s3', 's1'] }] },
  { kind: 'undo-started', stepId, target: 's3', taskId: 'u3', how: 'K3s is started', timeoutMs: 60_000 },
  { kind: 'undo-done', stepId, target: 's3', durationMs: 900 },
  { kind: 'undo-started', stepId, target: 's1', taskId: 'u1', how: 'K3s is started', timeoutMs: 60_000 },
  { kind: 'undo-failed', stepId, target: 's1', error: 'exit 1', inDoubt: false },
  { kind: 'rollback-finished', to: null },
  { kind: 'step-skipped', stepId: 'recreate-pods' },
  { kind: 'run-finished' },
]

function clock() {
  let ms = Date.UTC(2026, 10, 21, 22, 0, 0) - 4000
  return { tick: () => (ms += 4000), now: () => ms }
}

test('plain: one timestamped line for each thing; a wait says for what and how long, and is repeated seldom', async () => {
  const { tick, now } = clock()
  let text = ''
  const renderer = plainRenderer((part) => (text += part), now)
  for (const event of history) {
    tick()
    renderer.handle(event)
  }
  await expect(text).toMatchFileSnapshot('golden/run-plain.txt')
  expect(text.split('\n').every((line) => line === '' || /^\d\d:\d\d:\d\d {2}/.test(line))).toBe(true)
  expect(text.match(/waiting until |still waiting/g)).toEqual(['waiting until ', 'still waiting'])
  expect(text).not.toContain('\u001b')
})

test('a step with nothing to do is shown only if the run finds work for it', async () => {
  const step = planFixture.steps.find((one) => one.stepId === 'remove-links')
  if (!step) throw new Error('fixture')
  const about = { stepId: step.stepId, target: 's1' }
  const work: EngineEvent[] = [
    { kind: 'task-started', ...about, taskId: 't', summary: 'delete cni0', timeoutMs: 1000 },
    { kind: 'task-done', ...about, durationMs: 5 },
  ]
  const shown = async (events: EngineEvent[]) => {
    const texts = { plain: '', live: '' }
    const stream = Object.assign(new PassThrough(), { isTTY: true, columns: 120, rows: 40 })
    stream.on('data', (part: Buffer) => (texts.live += part.toString()))
    for (const renderer of [
      plainRenderer((part) => (texts.plain += part), Date.now),
      liveRenderer(stream as unknown as NodeJS.WriteStream, Date.now),
    ]) {
      renderer.handle({ kind: 'run-started', runId: 'r1', plan: planFixture, resumed: false })
      renderer.handle({ kind: 'step-started', step: { ...step, targets: ['s1'] } })
      for (const event of events) renderer.handle(event)
      renderer.handle({ kind: 'checkpoint', stepId: step.stepId })
      renderer.close?.()
    }
    return Object.values(texts).map((text) => stripVTControlCharacters(text))
  }
  for (const text of await shown([])) expect(text).not.toContain(step.title)
  for (const text of await shown(work)) expect(text).toMatch(/\[\+\] .*Remove flannel.1 and cni0.*s1: done after/s)
})

test('live: a task that is interrupted gets no check mark, and neither does its step', async () => {
  let text = ''
  const stream = Object.assign(new PassThrough(), { isTTY: true, columns: 120, rows: 40 })
  stream.on('data', (part: Buffer) => (text += part.toString()))
  const renderer = liveRenderer(stream as unknown as NodeJS.WriteStream, Date.now)
  renderer.handle({ kind: 'run-started', runId: 'r1', plan: planFixture, resumed: false })
  renderer.handle({ kind: 'step-started', step: servers })
  renderer.handle({ kind: 'task-started', stepId, target: 's1', taskId: 't', summary: 'stop K3s', timeoutMs: 1000 })
  await expect.poll(() => text).toContain('stop K3s')
  renderer.handle({ kind: 'stopped', reason: 'stopped at once' })
  renderer.close()
  expect(stripVTControlCharacters(text)).toContain('stop K3s: not finished')
  expect(text).not.toContain('✔')
})

test('json: one event a line, each by its schema; diffs are left to the plan', () => {
  const lines: string[] = []
  const { tick, now } = clock()
  const renderer = jsonRenderer((line) => lines.push(line), now)
  for (const event of history) {
    tick()
    renderer.handle(event)
  }
  expect(lines).toHaveLength(history.length)
  expect(lines.every((line) => line.indexOf('\n') === line.length - 1)).toBe(true)
  const kinds = lines.map((line) => JSON.parse(line).kind)
  expect(kinds).toEqual(history.map(({ kind }) => kind))
  expect(JSON.parse(lines[0] ?? '')).toMatchObject({ runId: 'r1', planId: planFixture.id, steps: expect.any(Array) })
  expect(lines.join('')).not.toContain('KUBE-POD-FW')
})

test('json: the history has every kind of event, and what is not by the schema is refused', () => {
  const kinds = new Set(history.map(({ kind }) => kind))
  for (const kind of kinds) {
    expect(() => eventLineSchema(kind).parse({ kind, time: '2026-11-21T22:00:00.000Z', surplus: 1 })).toThrow()
  }
  expect(kinds.size).toBe(27)
})

test('live: each step ends as a list of how its targets ended, and the cursor is given back', async () => {
  const stream = Object.assign(new PassThrough(), { isTTY: true, columns: 120, rows: 40 })
  let text = ''
  stream.on('data', (part: Buffer) => {
    text += part.toString()
  })
  const renderer = liveRenderer(stream as unknown as NodeJS.WriteStream, Date.now)
  for (const event of history) renderer.handle(event)
  renderer.close()
  const shown = stripVTControlCharacters(text)
  for (const line of ['✔ s1: done after 7.2 s', '✔ s2: no change needed', '✖ s3: UNKNOWN RESULT: connection lost']) {
    expect(shown).toContain(line)
  }
  expect(shown).toContain('✔ saved the record "before" in records/before.json')
  expect(shown).toContain('✖ s1: rollback FAILED: exit 1')
  expect(shown.trimEnd().endsWith('the run is finished')).toBe(true)
  expect(text).not.toContain('\u001b[2J')
  expect(text.lastIndexOf('\u001b[?25h')).toBeGreaterThan(text.lastIndexOf('\u001b[?25l'))
})

test('live: a step on a hundred nodes is a count, the first nodes at work, and those that failed', async () => {
  const stream = Object.assign(new PassThrough(), { isTTY: true, columns: 120, rows: 200 })
  let text = ''
  stream.on('data', (part: Buffer) => {
    text += part.toString()
  })
  const targets = Array.from({ length: 100 }, (_, at) => `a${at + 1}`)
  const tasks = targets.map((target) => ({ ...servers.tasks[0], target }))
  const step = { ...servers, order: 'parallel' as const, targets, tasks }
  const renderer = liveRenderer(stream as unknown as NodeJS.WriteStream, Date.now)
  renderer.handle({ kind: 'run-started', runId: 'r1', plan: { ...planFixture, steps: [step] }, resumed: false })
  renderer.handle({ kind: 'step-started', step })
  for (const target of targets.slice(0, 90))
    renderer.handle({ kind: 'task-started', stepId, target, taskId: target, summary: 'restart', timeoutMs: 60_000 })
  for (const target of targets.slice(0, 60)) renderer.handle({ kind: 'task-done', stepId, target, durationMs: 1 })
  renderer.handle({ kind: 'task-said', stepId, target: 'a61', message: 'waiting for its heartbeat' })
  renderer.handle({ kind: 'task-failed', stepId, target: 'a90', error: 'exit 1', inDoubt: false })
  await expect.poll(() => stripVTControlCharacters(text)).toContain('60 of 100 nodes done, 1 failed, 29 in progress')
  renderer.close()
  const shown = stripVTControlCharacters(text)
  expect(shown).toMatch(/a61: restart.*\n +waiting for its heartbeat/)
  expect(shown).toContain('✖ 60 of 100 nodes done, 1 failed')
  expect([...new Set(shown.match(/\ba\d+\b/g))]).toEqual(['a90', 'a61', 'a62', 'a63', 'a64', 'a65'])
})

function onTerminal() {
  const stream = Object.assign(new PassThrough(), { isTTY: true, columns: 120, rows: 40 })
  let text = ''
  stream.on('data', (part: Buffer) => (text += part.toString()))
  const renderer = liveRenderer(stream as unknown as NodeJS.WriteStream, Date.now)
  renderer.handle({ kind: 'run-started', runId: 'r1', plan: planFixture, resumed: false })
  return { renderer, shown: () => stripVTControlCharacters(text) }
}

test('live: what ends during a question is printed after its answer', async () => {
  const { renderer, shown } = onTerminal()
  renderer.handle({ kind: 'step-started', step: servers })
  renderer.handle({ kind: 'task-started', stepId, target: 's2', taskId: 't', summary: 'stop K3s', timeoutMs: 1000 })
  await renderer.paused(async () => {
    const before = shown()
    renderer.handle({ kind: 'task-done', stepId, target: 's1', durationMs: 5 })
    await new Promise(setImmediate)
    expect(shown()).toBe(before)
  })
  await expect.poll(shown).toMatch(/✔ s1: done after 5 ms.*s2: stop K3s/s)
  renderer.close()
})

test('live: in a round, a node gets its check mark after its last step', async () => {
  const { renderer, shown } = onTerminal()
  const steps = ['first', 'second'].map((id) => ({ stepId: id, targets: ['s1', 's2'] }))
  renderer.handle({ kind: 'round-started', title: 'Switch back', steps })
  for (const about of steps.flatMap(({ stepId, targets }) => targets.map((target) => ({ stepId, target })))) {
    renderer.handle({ kind: 'undo-started', ...about, taskId: 'u', how: 'undone', timeoutMs: 1000 })
    if (about.stepId === 'first' || about.target === 's1')
      renderer.handle({ kind: 'undo-done', ...about, durationMs: 5 })
  }
  renderer.close()
  await expect.poll(shown).toMatch(/Switch back\n {2}✔ s1\n {2}. s2: not finished\n$/)
})

test('a long wait shows its first two reasons, and where the rest is', () => {
  const findings = ['a', 'b', 'c', 'd'].map((target) => ({
    level: 'blocks' as const,
    title: 'pod',
    detail: 'not ready',
    target,
  }))
  const shown = 'waiting until pod. Now on a: not ready\nwaiting until pod. Now on b: not ready'
  expect(waitingFor(findings.slice(0, 2))).toBe(shown)
  expect(waitingFor(findings)).toBe(`${shown}\nand 2 more, listed in log/waiting.txt in the run's folder`)
})

test('plain: a gate repeats its finding only when there is news', () => {
  let [text, ms] = ['', 0]
  const renderer = plainRenderer(
    (part) => (text += part),
    () => ms,
  )
  for (const detail of ['s1: last heartbeat 30 s ago', 's1: last heartbeat 50 s ago', 'a1 is not Ready']) {
    const findings = [{ level: 'blocks' as const, title: 'every node is alive', detail }]
    renderer.handle({ kind: 'gate-waiting', stepId: 'gate', remainingMs: 60_000 - ms, findings })
    ms += 20_000
  }
  expect(text.split('\n')).toEqual([
    '00:00:00    waiting until every node is alive. Now: s1: last heartbeat 30 s ago (at most 1 min more)',
    '00:00:20    still waiting (at most 40 s more)',
    '00:00:40    waiting until every node is alive. Now: a1 is not Ready (at most 20 s more)',
    '',
  ])
})

test('a hundred nodes are counted, and only --verbose names them all in a finding', () => {
  const names = Array.from({ length: 100 }, (_, at) => `a${at + 1}`)
  const findings = names.map((target) => ({ level: 'warns' as const, title: 'quick', detail: 'slow', target }))
  const listed = (verbose: boolean) => findingsText(findings, { width: 1000, colour: false, verbose }).join('\n')
  const locked = eventText({ kind: 'lock-taken', places: names, unasked: [], tookOver: false })
  for (const text of [listed(false), locked, eventText({ kind: 'gate-passed', stepId, findings })])
    expect(text).toContain('a3 and 97 more')
  expect(listed(true)).toContain('a100')
})
