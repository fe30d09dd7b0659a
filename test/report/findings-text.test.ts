import { expect, test } from 'vitest'
import type { Finding } from '../../src/engine/model.ts'
import { findingsText, preflightText } from '../../src/report/findings-text.ts'
import { preflightJson, preflightSchema } from '../../src/report/json-reports.ts'

const findings: Finding[] = [
  { level: 'fine', title: 'the clocks agree', detail: '3 ms' },
  { level: 'fine', title: 'the kernel fits', target: 's3', detail: '6.1' },
  { level: 'warns', title: 'a timer', target: 's1', detail: 'apt is active', fix: 'stop it' },
  { level: 'warns', title: 'a timer', target: 's2', detail: 'apt is active', fix: 'stop it' },
  { level: 'unknown', title: 'ping', detail: 'there is none', fix: 'try', atWorst: 'warns' },
  { level: 'unknown', title: 'the tunnel', detail: 'nobody answered', fix: 'try' },
  { level: 'blocks', title: 'the kernel fits', target: 's1', detail: 'it is \u001b[2J4.4', fix: 'update it' },
]
const text = (found: readonly Finding[], width = 60) => preflightText(found, { colour: false, width, verbose: true })

test('what blocks comes first, what passed comes last, and equal findings are shown once', () => {
  expect(text(findings)).toEqual([
    'FAILED, and blocks a run (1)',
    '  s1',
    '    Expected: the kernel fits',
    '    Found:    it is \\x1b[2J4.4',
    '    To do:    update it',
    '',
    'Could not be checked (2)',
    '  cluster',
    '    Expected: ping',
    '    Found:    there is none (does not block a run)',
    '    To do:    try',
    '  cluster',
    '    Expected: the tunnel',
    '    Found:    nobody answered (blocks a run)',
    '    To do:    try',
    '',
    'Warnings (1)',
    '  s1, s2',
    '    Expected: a timer',
    '    Found:    apt is active',
    '    To do:    stop it',
    '',
    '1 check passed',
    '  the clocks agree',
    '',
    'Blocked: 2 findings must be fixed before a run.',
  ])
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
