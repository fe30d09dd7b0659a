import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import type { Finding } from '../../src/engine/model.ts'
import { checkOf, otherId } from '../../src/model/steps/finding.ts'
import { findingsText, preflightText } from '../../src/report/findings-text.ts'
import { preflightJson, preflightSchema } from '../../src/report/json-reports.ts'

const findings: Finding[] = [
  { level: 'fine', title: 'the clocks agree', detail: '3 ms' },
  { level: 'fine', title: 'the kernel fits', target: 's3', detail: '6.1' },
  { level: 'warns', title: 'a timer', target: 's1', detail: 'apt is active', fix: 'stop it' },
  { level: 'warns', title: 'a timer', target: 's2', detail: 'apt is active', fix: 'stop it' },
  { level: 'unknown', title: 'ping works', detail: 'there is none', fix: 'try', atWorst: 'warns' },
  { level: 'unknown', title: 'it is up', detail: 'no answer', fix: 'try' },
  { level: 'blocks', title: 'the kernel fits', target: 's1', detail: 'it is \u001b[2J4.4', fix: 'update it' },
]
const text = (found: readonly Finding[], width = 60) => preflightText(found, { colour: false, width, verbose: true })

test('what blocks comes first, what passed comes last, and equal findings are shown once', () => {
  expect(text(findings)).toEqual([
    'FAILED, and blocks a run (1)',
    '  - s1: it is \\x1b[2J4.4',
    '    Expected: the kernel fits',
    '    To do: update it',
    '',
    'Could not be checked (2)',
    '  - not known whether ping works: there is none',
    '    To do: try',
    '  - not known whether it is up: no answer (blocks a run)',
    '    To do: try',
    '',
    'Warnings (1)',
    '  - s1, s2: apt is active',
    '    Expected: a timer',
    '    To do: stop it',
    '',
    '1 check passed',
    '  the clocks agree',
    '',
    'Blocked: 2 findings must be fixed before a run.',
  ])
})

const short = (found: readonly Finding[]) => preflightText(found, { colour: false, width: 80, verbose: false })

test('findings that differ only in the name of their node are one', () => {
  const check = checkOf('node-ip', 'node-ip is set')
  const found = ['s1', 's2'].map((name) => check.on(name).warns(`${name} has none, unlike s10`, `set it on ${name}.`))
  const other = check.on('s3').warns('s3 has two', 'set it on s3.')
  expect(short([...found, other]).slice(0, 5)).toEqual([
    'Warnings (2)',
    '  - s1: s1 has none, unlike s10 (similar on s2)',
    '    To do: set it on s1.',
    '  - s3: s3 has two',
    '    To do: set it on s3.',
  ])
})

test('a node that is named like a word of the finding does not split it', () => {
  const found = ['server', 'a1'].map((name) => checkOf('x', 'y').on(name).warns('the server is slow'))
  expect(short(found)[1]).toBe('  - server, a1: the server is slow')
})

test('notes are counted, and all that was never tried is one warning. --verbose has everything', () => {
  const check = checkOf('proved', 'it is tested')
  const found = [
    check.untried('the move is not tested with 1.20.5. The run tries it', 'rehearse'),
    check.untried('hubble is not tested', 'try it'),
    check.notes('ping is dropped'),
  ]
  expect(short(found)).toEqual([
    'Warnings (1)',
    '  - the move is not tested with 1.20.5; hubble is not tested',
    '    To do: rehearse',
    '',
    '1 note (--verbose lists them)',
    '',
    'Nothing blocks a run. Read the warning first.',
  ])
  expect(text(found, 80).join('\n')).toMatch(/The run tries it.*try it.*Notes \(1\)\n {2}- ping is dropped/s)
})

test("a warning of somebody's own check keeps its title", () => {
  expect(short([checkOf(otherId, 'the backup is fresh').warns('no')])).toContain('    Expected: the backup is fresh')
})

test('after a run, nothing is said about blocking one', () => {
  const lines = findingsText(findings, { colour: false, width: 80, verbose: true, afterRun: true })
  expect(lines[0]).toBe('FAILED (1)')
  expect(lines.join('\n')).not.toContain('block')
})

test('the last line says how it stands', () => {
  const last = (found: readonly Finding[]) => text(found).at(-1)
  expect(last(findings.filter(({ level }) => level === 'fine'))).toBe('Nothing blocks a run.')
  expect(last(findings.filter(({ level }) => level === 'warns'))).toBe('Nothing blocks a run. Read the warning first.')
  expect(last(findings.filter(({ atWorst }) => atWorst === 'warns'))).toBe('Nothing blocks a run.')
  expect(last([])).toBe('Nothing to check: the cluster is already as the runbook wants it.')
})

test('no line is wider than the terminal', () => {
  const long = findings.map((finding) => ({ ...finding, detail: 'word '.repeat(60).trim() }))
  for (const line of text(long, 50)) expect(line.length).toBeLessThanOrEqual(50)
})

test('the JSON is of its schema, and says whether a run would be refused', () => {
  const named = findings.map((one) => ({ id: 'some-check', ...one }))
  expect(preflightSchema.parse(JSON.parse(JSON.stringify(preflightJson('home', named))))).toMatchObject({
    blocked: true,
  })
  expect(preflightJson('home', findings.slice(0, 5)).blocked).toBe(false)
})

test('a finding that differs between nodes only in figures is one warning, and --verbose has each figure', () => {
  const disk = checkOf('etcd-disk', 'fast')
  const slow = [12, 31, 12, 40].map((ms, at) =>
    disk.on(`s${at + 1}`).warns(`99 % take ${ms} ms on s${at + 1}`, 'move it'),
  )
  const lines = (found: readonly Finding[], verbose = false) =>
    findingsText(found, { colour: false, width: 200, verbose }).filter((line) => /^(Warn| {2}-)/.test(line))
  expect(lines(slow.slice(0, 2))).toEqual(['Warnings (1)', '  - s1: 99 % take 12 ms on s1 (similar on s2)'])
  expect(lines(slow)[1]).toBe('  - s1: 99 % take 12 ms on s1 (similar on s2, s3, s4)')
  expect(lines(slow, true)[4]).toBe('  - s4: 99 % take 40 ms on s4')
})

test('findings of one node, or with other advice, stay apart', () => {
  const port = checkOf('port', 'open')
  const count = (...found: Finding[]) => findingsText(found, { colour: false, width: 200, verbose: false })[0]
  expect(count(port.on('s1').warns('port 80'), port.on('s1').warns('port 81'))).toBe('Warnings (2)')
  expect(count(port.on('s1').warns('port 80', 'open 80'), port.on('s2').warns('port 81', 'open 81'))).toBe(
    'Warnings (2)',
  )
  expect(count(port.warns('port 80'), port.warns('port 81'))).toBe('Warnings (2)')
})

test("a finding names its rule's entry, also if it is not the rule's first finding", () => {
  for (const id of ['policies-same', 'policies-denial'])
    expect(short([checkOf(id, 't').warns('d')])).toContain('    Rule: docs/reference/rules.md#policies-same')
  expect(readFileSync('docs/reference/rules.md', 'utf8')).toContain('\n### policies-same\n')
  expect(short([checkOf(otherId, 't').warns('d')]).join()).not.toContain('Rule:')
})

test('the last line does not repeat what a warning only suspects', () => {
  expect(short([checkOf('policies-node-ports', 't').warns('d')]).at(-1)).toBe(
    'Nothing blocks a run. Read the warning first.',
  )
})

test('each accepted harm is counted and shown, also if two differ only in a figure', () => {
  const accepted = (node: string, port: number) => ({
    ...checkOf('port', 'open').on(node).notes(`port ${port} closes`),
    accept: [`port:${port}`],
  })
  expect(short([accepted('s1', 80), accepted('s2', 81)]).slice(0, 3)).toEqual([
    'Accepted in the inventory (2)',
    '  - s1: port 80 closes',
    '  - s2: port 81 closes',
  ])
})
