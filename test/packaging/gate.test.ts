import { expect, test } from 'vitest'
import { figureTables, headline, proofsOf, triedTable } from '../../packaging/reference/gate.ts'
import { isOfSeries, testedReleases } from '../../src/cluster/cilium/tested.ts'
import { someFacts } from '../support/some-facts.ts'

function result(failed?: string, backend = 'vxlan') {
  const part = (id: string, ...stages: string[]) => ({
    id,
    title: id,
    stages,
    tookMs: 60_000,
    problems: id === failed ? ['a gap'] : [],
    figures: { longestGapMs: id === 'commit' ? 310 : 200, ended: [] },
  })
  return {
    commit: '0123abcd',
    startedAt: '2026-12-29T10:00:00Z',
    tookMs: 240_000,
    passed: failed === undefined,
    builds: { k3s: 'v1.34.4+k3s1 (abc)', cilium: '1.19.4', areDownloaded: true },
    machine: { linux: '6.8.0', cores: 2 },
    cluster: { backend, isDualStack: false, servers: 1, agents: 1 },
    parts: [part('trial', 'move'), part('commit', 'move'), part('stage', 'settings', 'hubble'), part('rollback')],
  }
}

test.each([
  [undefined, ['move', 'settings', 'hubble']],
  ['commit', ['settings', 'hubble']],
  ['stage', ['move']],
  ['rollback', []],
])('with a failure in %s, these are proved: %j', (failed, stages) => {
  expect(proofsOf([result(failed)])).toEqual([{ cilium: '1.19.4', network: [], stages }])
})

test('the day after proves no stage, and has a table of its own', () => {
  const parts = [
    { ...result().parts[0], title: 'the upgrade', stages: [], figures: { longestGapMs: 40, movedPods: 15 } },
  ]
  const day = { ...result(), dayAfter: { services: 'cilium', nextCilium: '1.20.0' }, parts }
  expect(proofsOf([day])).toEqual([])
  expect([triedTable, headline].map((text) => text([day, result()]))).toEqual([
    triedTable([result()]),
    headline([result()]),
  ])
  expect(figureTables([day])).toMatch(/^\n\*\*The day after, without kube-proxy.* to 1.20.0 under 15 moved pods/)
  expect(figureTables([day])).toContain('| the upgrade | 1.0 | 0.04 |')
})

test('a proof holds for its network and its series of Cilium', () => {
  const releases = (backend: string) => testedReleases('move', someFacts(), proofsOf([result(undefined, backend)]))
  expect([releases('vxlan'), releases('host-gw')]).toEqual([['1.19.4'], []])
  expect(['1.19.10', '1.20.0', '1.1.9'].map((one) => isOfSeries(one, '1.19.4'))).toEqual([true, false, false])
})

test('the manual shows a failure, and takes its headline only from a move that has passed', () => {
  expect(triedTable([result('stage')])).toContain('| 0123abcd | **failed** | `move` |')
  expect(figureTables([result('stage')])).toContain('| stage: **failed** |')
  expect(headline([result()])).toMatch(/lost no open connection. .* was 0.31 s, .* does not touch.\n$/)
  expect(headline([result('rollback')])).toContain('Later parts of that run failed')
  expect(headline([result('commit')])).toBe('No move has passed the gate.\n')
})

test('several runs share one table, with the longest gap and its control path, the sums, and every failure', () => {
  const run = (figures: object, failed?: string) => {
    const one = result(failed)
    return { ...one, parts: one.parts.map((part) => (part.id === 'trial' ? { ...part, figures } : part)) }
  }
  const runs = [
    run({ longestGapMs: 100, controlGapMs: 90, ended: [], openConnections: 20 }),
    run({ longestGapMs: 400, controlGapMs: 50, ended: ['a'], openConnections: 30 }, 'stage'),
  ]
  expect(figureTables(runs)).toContain('| trial | 1.0 | 0.40 | 0.05 | 1 of 50 |')
  expect(figureTables(runs)).toContain('| stage: **failed** |')
  expect(headline(runs)).toContain('was 0.40 s, against 0.05 s')
})
