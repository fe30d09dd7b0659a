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
  expect(part(all, 'Connections')).toMatch(/^ {2}cross-node +\d+ +\d+ +0 % +0 % to [\d.]+ %$/m)
  expect(part(all, 'Connections')).toMatch(/^ {2}denied by policy +2 +240 +0 connected$/m)
  expect(all).not.toContain('Failed, although')
  expect(all).not.toContain('Connected, although')
})

test('failed pairs are listed, the worst first, with kinds of failure and bursts', () => {
  const all = text(rejectGap())
  const failed = part(all, 'Failed, although no policy denies them')
  const shares = [...failed.matchAll(/([\d.]+) % of 120/g)].map(([, share]) => Number(share))
  expect(shares.length).toBeGreaterThan(0)
  expect(shares).toEqual(shares.toSorted((a, b) => b - a))
  expect(failed).toMatch(/refused \d+/)
  expect(failed.replaceAll(/\s+/g, ' ')).toMatch(/in bursts \(p (<|=) 0\.\d+\)/)
  expect(part(all, 'Packets that kube-router refused, by pod')).toMatch(
    /\d+ packets +\d+ per hour +95 % interval \d+ to \d+/,
  )
  expect(part(all, 'Rule syncs of kube-router, and the changes in the cluster that cause them')).toMatch(/\d+ times/)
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
  expect(part(all, 'Rule syncs of kube-router, and the changes in the cluster that cause them')).toMatch(
    /s1 +not measured/,
  )
})
