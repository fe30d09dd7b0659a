import { expect, test } from 'vitest'
import { evidenceText } from '../../src/report/evidence-text.ts'
import { rejectGap } from '../evidence/diagnosis/support/causes.ts'
import { healthy, samples, series } from '../evidence/diagnosis/support/evidence.ts'

const text = (evidence: Parameters<typeof evidenceText>[0]) => evidenceText(evidence, 100).join('\n')
/** The lines under a heading. */
const part = (all: string, heading: string) => (all.split(`\n${heading}\n`)[1] ?? '').split('\n\n')[0] ?? ''

test('a healthy cluster: how long it was watched, and that nothing failed', () => {
  const all = text(healthy())
  expect(all).toMatch(/^lab: 4 nodes watched for 1 min, from 10:00:00 UTC to 10:01:00 UTC\.$/m)
  expect(part(all, 'Connections')).toMatch(/^ {2}cross-node +\d+ +\d+ +0 % \(0 to [\d.]+\)$/m)
  expect(part(all, 'Connections')).toMatch(/^ {2}denied by policy +2 +240 +0 connected$/m)
  expect(all).not.toContain('Failed, although')
  expect(all).not.toContain('Connected, although')
})

test('failed pairs are listed, and so are the pods whose packets were refused', () => {
  const all = text(rejectGap())
  expect(part(all, 'Failed, although no policy denies them. To see why: migrate diagnose')).toMatch(
    /\d+ of 120 probes refused/,
  )
  expect(part(all, 'Packets that kube-router refused, by pod (with 95 % intervals)')).toMatch(
    /\d+ packets +[\d,]+ \([\d,]+ to [\d,]+\) per hour/,
  )
  for (const line of all.split('\n')) expect(line.length).toBeLessThanOrEqual(100)
})

test('a denied pair that connected is named. Lists are cut, and names cannot control the terminal', () => {
  const evidence = healthy()
  const ends = (index: number) => ({ from: `a/x-${index}\u001b[2J`, fromNode: 's1', to: 'b/y', toNode: 's2' })
  for (let index = 0; index < 13; index++) {
    evidence.series.push(series(ends(index), () => [1, 'ok'], { allowed: false }))
  }
  const all = text(evidence)
  const opened = part(all, 'Connected, although a policy denies them')
  expect(opened).toContain('and 3 more')
  expect(opened).toContain('\\x1b[2J')
  expect(all).not.toContain('\u001b')
})

test('says what was not measured, instead of zero', () => {
  const evidence = healthy()
  evidence.rejects = [samples('s1', { problem: 'no iptables' })]
  evidence.notMeasured = ['rejects on s1: no iptables']
  const all = text(evidence)
  expect(part(all, 'Not measured')).toContain('rejects on s1: no iptables')
})
