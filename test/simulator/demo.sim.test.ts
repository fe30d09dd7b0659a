import { expect, test } from 'vitest'
import { run } from '../../src/base/program.ts'

test('npm run demo moves running pods to Cilium and back, is killed, resumes, and explains its words', async () => {
  const { code, stdout, stderr } = await run(['npm', 'run', '-s', 'demo'])
  expect(code, stdout + stderr).toBe(0)
  expect(stdout).toMatch(
    /Simulated:.*-in-place.*--until trial.*rolled back to before-switch.*KILLED.*migrate resume.*\n {2}s1: .*the run is finished/s,
  )

  const [, explained, rest] = /^Words\n(.*?)\n\n(.*)/ms.exec(stdout)
  const ours = ['runbook', 'keeper', 'lifeboat', 'canary', 'trial', 'commit', 'stage', 'guard', 'flow', 'wave']
  expect(ours.filter((word) => new RegExp(`\\b${word}`).test(rest) && !explained.includes(word))).toEqual([])

  const row = (what: string) => new RegExp(`^${what} +(.*\\d)`, 'm').exec(stdout)?.[1].split(/ +/).map(Number)
  expect(row('pods on flannel')).toEqual([11, 0, 11, 0, 0])
  expect(row('pods on Cilium')).toEqual([0, 11, 0, 11, 11])
  expect(row('pods that restarted')).toEqual([0, 0, 0, 0, 0])
  expect(row('pods with a new address')).toEqual([0, 0, 0, 0, 0])
  expect(row('nodes that have flannel')).toEqual([4, 4, 4, 4, 0])
  for (const [before, ...later] of ['connections that work', 'connections that are denied'].map(row)) {
    expect(before).toBeGreaterThan(0)
    expect(later).toEqual([before, before, before, before])
  }
})

test('the demo ends without an error when its reader has gone', async () => {
  const { code, stderr } = await run(['bash', '-o', 'pipefail', '-c', 'npm run -s demo | true'])
  expect([code, stderr]).toEqual([0, ''])
})

test('who asks the demo for a real K3s is sent to the practice cluster', async () => {
  const { code, stderr } = await run(['npm', 'run', '-s', 'demo', '--', '--k3s', 'v1.34'])
  expect([code, stderr]).toEqual([2, expect.stringContaining('docs/practice-cluster.md')])
})
