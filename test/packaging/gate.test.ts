import { expect, test } from 'vitest'
import {
  figureTables as eachTable,
  newestRelease,
  ofMinor,
  proofsOf,
  triedTable,
} from '../../packaging/reference/gate.ts'
import { headline as headlineOf } from '../../packaging/reference/headline.ts'
import { closestTestText, testedBuilds } from '../../src/cluster/cilium/tested.ts'
import { someFacts } from '../support/some-facts.ts'

const figureTables = (results) => eachTable(results).join('')
const headline = (results, version = '0.9.1') => headlineOf(results, version)

const released = (tag: string) => ({ tag, from: 'release' })
const builds = 'K3s 1.34.4 as released and Cilium 1.19.4 as released'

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
    release: '0.9.1',
    startedAt: '2026-12-29T10:00:00Z',
    tookMs: 240_000,
    passed: failed === undefined,
    builds: { k3s: released('v1.34.4+k3s1'), cilium: released('v1.19.4') },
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
  expect(proofsOf([result(failed)])).toEqual([
    { k3s: '1.34.4', cilium: '1.19.4', builds, servers: 1, network: [], stages, forms: [] },
  ])
})

test('the day after proves no stage, and has a table of its own', () => {
  const parts = [
    { ...result().parts[0], title: 'the upgrade', stages: [], figures: { longestGapMs: 40, movedPods: 15 } },
  ]
  const day = { ...result(), dayAfter: { nextCilium: released('v1.20.0') }, parts }
  expect(proofsOf([day])).toEqual([])
  expect([triedTable, headline].map((text) => text([day, result()]))).toEqual([
    triedTable([result()]),
    headline([result()]),
  ])
  expect(figureTables([day])).toMatch(/^On .*1\.19\.4/)
  expect(figureTables([day])).toContain('| to 1.20.0 as released, by helm | 0.04 |  |  |  | 15 |')
  expect(figureTables([{ ...day, parts: [...parts, { ...parts[0], problems: ['a gap'] }] }])).toContain('**failed**')
})

test('a proof holds for its network and its series of Cilium', () => {
  const tested = (version: string, backend = 'vxlan') =>
    testedBuilds('move', version, someFacts(), { proofs: proofsOf([result(undefined, backend)]) })
  expect([tested('1.19.4'), tested('1.19.10')]).toEqual([builds, builds])
  expect([tested('1.19.4', 'host-gw'), tested('1.20.0'), tested('1.1.9')]).toEqual([undefined, undefined, undefined])
})

function toPool(name: string, figures: object) {
  const { parts, ...rest } = result()
  const stages = { restartsOfAllAgents: 5, seconds: 480, commitSeconds: 170, ended: ['host port'] }
  const destination = { name, leftOut: ['the kill', 'the switch back'] }
  return { ...rest, destination, stages, parts: parts.with(2, { ...parts[2], figures }) }
}

test('a form of a stage is tested only by a run that had it', () => {
  const formsTestedBy = (one) =>
    ['balances-in-pods', 'from-servicelb', 'from-metallb'].filter((form) =>
      testedBuilds('settings', '1.19.4', someFacts(), { forms: [form], proofs: proofsOf([one]) }),
    )
  expect(formsTestedBy(result())).toEqual([])
  expect(formsTestedBy(toPool('usual', { balancesInPods: true }))).toEqual(['balances-in-pods', 'from-metallb'])
  expect(formsTestedBy(toPool('from-servicelb', { balancesInPods: false }))).toEqual(['from-servicelb'])
})

test('the manual has the restarts and times of a run to a pool, and what it left out', () => {
  const text = figureTables([toPool('from-servicelb', { addressGapMs: 41_000 })])
  expect(text).toContain('from ServiceLB to a pool | 5 | 480 | 170 | 1 | 41.0 |')
  expect(text).toContain('left out the kill and the switch back.')
})

test("the closest test has the cluster's series of Cilium, then its network, then its number of servers", () => {
  const proof = (k3s: string, cilium: string, servers: number, network = [], stages = ['move']) => ({
    ...{ k3s, cilium, servers, network, stages },
    builds: `K3s ${k3s} and Cilium ${cilium}`,
  })
  const proofs = [
    proof('1.34.4', '1.19.4', 3, ['host-gw']),
    proof('1.34.4', '1.19.4', 1),
    proof('1.34.4', '1.19.4', 3),
    proof('1.36.3', '1.20.0', 1),
    proof('1.36.3', '1.21.0', 3, [], []),
  ]
  const closest = (cilium: string, servers: number) =>
    closestTestText({ k3s: 'v1.34.1+k3s1', cilium, servers, network: [] }, proofs)
  expect(closest('1.19.10', 5)).toMatch(/3 servers, VXLAN, K3s 1.34.4 and Cilium 1.19.4$/)
  expect(closest('1.19.10', 1)).toContain('1 server, VXLAN, K3s 1.34.4')
  // The run with 1.21 has failed.
  for (const cilium of ['1.20.5', '1.21.0'])
    expect(closest(cilium, 3)).toContain('1 server, VXLAN, K3s 1.36.3 and Cilium 1.20.0')
})

test('the manual shows how many cells differ from flannel, also if all were announced', () => {
  const figures = { longestGapMs: 1, cells: 5964, cellsDiffering: 1647, cellsUnnamed: 0 }
  const one = { ...result(), parts: [{ ...result().parts[0], figures }] }
  expect(figureTables([one, one])).toContain('| 3,294 of 11,928 | 0 |')
})

test('the manual says how much a cluster carried', () => {
  const workload = { pods: 70, policies: 14, newPodEveryMs: 15_000 }
  expect(triedTable([{ ...result(), workload }])).toContain(
    '| 1 server, vxlan, with 70 pods, 14 policies, and a new pod every 15 s |',
  )
})

test('the manual shows a failure', () => {
  expect(triedTable([result(), result('stage')])).toContain(
    '| 0.9.1 (0123abcd) | **failed** | all but `settings`, `hubble` |',
  )
  expect(triedTable([result(), result('rollback')])).toContain('| **failed** | none |')
  expect(figureTables([result('stage')])).toContain('| stage: **failed** |')
})

test("the README's figures name their runs, and each failure has a row with its own figures", () => {
  const text = headline([result(), result('rollback')])
  expect(text).toContain('[2 runs]')
  expect(text).toContain('| the move | 2 passed | 0.31 |')
  expect(text).toMatch(/^\| the rollback.* 1 passed .*\n\| the same, on 1 server, vxlan \| .*failed.* \| 0.20 \|/m)
  expect(headline([result('commit')])).toMatch(/^\| the move, on 1 server, vxlan \| .*failed.* \| 0.31 \|/m)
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
  expect(headline(runs)).toContain('| the move | 2 passed | 0.40 | 0.05 | 1 of 50 |')
})

test('only runs of the present minor release count as tested', () => {
  const runs = ['0.8.3', '0.9.0', '0.9.4', '0.10.0'].map((release) => ({ ...result(), release }))
  expect(ofMinor('0.9.1', runs).map(({ release }) => release)).toEqual(['0.9.0', '0.9.4'])
  expect(newestRelease(runs)).toBe('0.10.0')
  expect(headline([])).toContain('has measured no move')
})

test("the README's figures name their release and builds, and say if that release is an earlier one", () => {
  const source = `These figures were measured with \`migrate\` 0.9.1 on ${builds}.`
  expect(headline([result()], '0.9.2')).toContain(`${source}\n`)
  expect(headline([result()], '0.10.0')).toContain(`${source} They were not measured again with this release.`)
})

test("a build of no tag counts for its series, and has no release's number in the plan or the manual", () => {
  const untagged = (series: string) => ({ tag: null, series, commit: '1f758ba9', from: 'source' })
  const runs = [{ ...result(), builds: { k3s: untagged('1.35'), cilium: untagged('1.19') } }]
  const proofs = proofsOf(runs)
  const line = closestTestText({ k3s: 'v1.35.11+k3s1', cilium: '1.19.6', servers: 1, network: [] }, proofs)
  const finding = testedBuilds('move', '1.19.6', someFacts(), { proofs })
  for (const text of [line, finding, headline(runs), triedTable(runs), figureTables(runs)]) {
    expect(text).toContain('K3s 1.35 built from the untagged commit 1f758ba9')
    expect(text).not.toMatch(/1\.(35|19)\.\d/)
  }
})

test("the README has the usual cluster's longest gaps, and says if a part failed", () => {
  const { parts, ...rest } = result('commit')
  const shop = (httpMs: number) => ({ httpMs, sqlMs: 800, pooledMs: 500, volumeMs: 1_200, pooledEnded: 1 })
  const seen = parts.map((part, at) => ({ ...part, figures: { shop: shop(at * 1_000) } }))
  const text = headline([{ ...rest, destination: { name: 'usual', leftOut: [] }, parts: seen }])
  expect(text).toContain('| the move | **failed** | 1.0 | 0.8 | 1.2 | 2 |')
  expect(text).not.toContain('five times a second')
})
