import { mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { objectsChanged, objectsSchema, podsChanged } from '../../bench/gate/day-after/changes.ts'
import { doorPaths, judgeKnocks } from '../../bench/gate/doors.ts'
import { followsK3sRestart } from '../../bench/gate/judges.ts'
import { runPart } from '../../bench/gate/report.ts'
import { addressGapInPreviewMs, addressGapMs, restartsOf } from '../../bench/gate/restarts.ts'
import { stagesSummed } from '../../bench/gate/result.ts'
import { addressToTry } from '../../bench/in-place/balancer.ts'
import { agentLedger } from '../../bench/in-place/figures.ts'
import { noticed, unannounced } from '../../bench/in-place/judge.ts'
import { followedPath } from '../../bench/in-place/paths.ts'
import { workedMs } from '../../bench/in-place/steps.ts'
import { addressesAway } from '../../src/changes/load-balancer/outage.ts'

const gap = (ms: number) => ({ ms, at: '2026-12-29T10:00:00.000Z' })
const path = (name: string, ms: number) => ({ name, longestGap: gap(ms) })
const held = (name: string, isLost: boolean, ms = 0) => ({
  name,
  longestStall: gap(ms),
  lost: isLost ? [{ at: 'then', why: 'reset' }] : [],
})
const newPod = (changed = {}) => ({
  name: 'new',
  reachesAfterMs: 0,
  reachedAfterMs: 0,
  refusesAfterMs: 0,
  gotThrough: 0,
  ...changed,
})
const figures = ({ pods = {}, ...changed }: Record<string, object> = {}) => ({
  paths: [path('control: node to node', 100), path('DNS', 600), path('multicast, same node', 90_000)],
  held: [held('host port', false)],
  forbidden: [{ name: 'ingress', gotThrough: 0 }],
  newcomers: [newPod()],
  pods: { restarted: [], replaced: [], addressChanged: [], givenTwice: [], ...pods },
  ...changed,
})

const spoiled = [
  ['a gap', { paths: [path('DNS', 2_001)] }],
  ['a lost connection', { held: [held('host port', true)] }],
  ['a forbidden connection', { forbidden: [{ name: 'ingress', gotThrough: 1 }] }],
  ['a new pod that stays open', { newcomers: [newPod({ gotThrough: 1 })] }],
  ['a new pod that never works', { newcomers: [newPod({ reachesAfterMs: null })] }],
  ['a restart', { pods: { restarted: [{ what: 'shop/web' }] } }],
  ['a new address', { pods: { addressChanged: [{ what: 'shop/web' }] } }],
  ['an address given twice', { pods: { givenTwice: [{ what: '10.42.0.2' }] } }],
]

describe.each([
  ['a move', noticed],
  ['a stage', (seen) => unannounced(seen, '', () => false)],
])('%s', (_what, judge) => {
  test('passes with what is promised', () => expect(judge(figures())).toEqual([]))
  test.each(spoiled)('fails with %s', (_with, changed) => expect(judge(figures(changed))).toHaveLength(1))
})

test('a move may take half a second longer than the control path', () => {
  expect(noticed(figures({ held: [held('host port', false, 601)] }))).toEqual([expect.stringContaining('stalled')])
})

test('a stage may end only the connections that its plan names', () => {
  const seen = figures({ held: [held('host port', true), held('pod to outside', true)] })
  const ended = (plan: string) => unannounced(seen, plan, () => false).map((line) => line.split(': ').at(-1))
  expect(ended("open connections from outside\n  the cluster to host ports and ServiceLB's addresses")).toEqual([
    'pod to outside',
  ])
  expect(ended('open connections of pods to the outside over IPv6. These connections break')).toEqual([
    'host port',
    'pod to outside',
  ])
})

describe('a LoadBalancer Service that gets another address', () => {
  const lab = { nodes: [{ address: '192.168.77.11' }, { address: '192.168.77.21' }] }
  const pool = '192.168.77.240'

  test.each([
    [[], null, null],
    [['192.168.77.11'], null, '192.168.77.21'],
    [[pool], '192.168.77.21', pool],
    [[], pool, pool],
    [['192.168.77.11', '192.168.77.21'], pool, '192.168.77.21'],
  ])('publishes %j, and was tried at %s: it is tried at %s', (published, last, next) =>
    expect(addressToTry(lab, published, last)).toBe(next),
  )

  test('may be away only for as long as the plan says, and must come back', () => {
    const problems = (ms: number, announcedMs: number, worksAtEnd = true, name = followedPath) =>
      unannounced(figures({ paths: [{ ...path(name, ms), worksAtEnd }], held: [] }), '', () => false, announcedMs)
    expect(problems(30_000, 30_000)).toEqual([])
    expect(problems(30_001, 30_000)).toHaveLength(1)
    expect(problems(2_001, 0)).toHaveLength(1)
    expect(problems(1_000, 30_000, false)).toHaveLength(1)
    expect(problems(2_001, 30_000, true, 'host port')).toHaveLength(1)
    const api = { what: 'the Kubernetes API', expectedMs: 90_000 }
    expect(addressGapMs([{}, { outage: api }])).toBe(0)
    expect(addressGapMs([{ outage: api }, { outage: addressesAway }])).toBe(addressesAway.expectedMs)
  })

  test.each([
    ['LoadBalancer Services, until clients\n   use the new addresses: 2 min 15 s', 135_000],
    ['LoadBalancer addresses, while an agent restarts: 20 s\n  the API: 3 min', 20_000],
    ['LoadBalancer addresses answer: 20 s', 0],
  ])('is away for as long as a rollback says: %s', (said, ms) => expect(addressGapInPreviewMs(said)).toBe(ms))
})

describe('the figures of the stages', () => {
  test('a part has one restart, whichever stages share it', () => {
    const step = (phaseId: string, operation?: string) => ({ phaseId, stage: {}, operation })
    const restart = (id: string) => [step(id, 'stage.agent-restarted'), step(id)]
    const steps = [step('move'), ...restart('services'), step('addresses', 'balancer.pools'), step('addresses')]
    expect(restartsOf([...steps, ...restart('hubble'), step('envoy')]).map(({ stages }) => stages)).toEqual([
      ['services', 'addresses'],
      ['hubble', 'envoy'],
    ])
  })

  test('a restart counts when every node has a new agent', () => {
    const ledger = agentLedger()
    const pod = (name: string, node: string) => ({ namespace: 'kube-system', name, node, uid: name })
    ledger.see([pod('cilium-aaaaa', 's1'), pod('cilium-bbbbb', 'a1')])
    ledger.see([pod('cilium-ccccc', 's1'), pod('cilium-bbbbb', 'a1'), pod('cilium-envoy-xxxxx', 'a1')])
    expect(ledger.restartsOfAll()).toBe(0)
    ledger.see([pod('cilium-ccccc', 's1'), pod('cilium-ddddd', 'a1')])
    expect(ledger.restartsOfAll()).toBe(1)
  })

  test('their time leaves out the pauses of the run', () => {
    using run = mkdtempDisposableSync(join(tmpdir(), 'gate-'))
    const line = (s: number, kind: string, stepId?: string) =>
      `${JSON.stringify({ kind, stepId, time: new Date(s * 1000).toISOString() })}\n`
    const lines = [
      line(0, 'resumed'),
      line(7, 'checkpoint', 'move'),
      line(60, 'resumed'),
      line(80, 'checkpoint', 'hubble'),
    ]
    writeFileSync(join(run.path, 'journal.jsonl'), lines.join(''))
    const times = ['move', 'hubble', 'envoy'].map((id) => workedMs({ newestRun: () => run.path }, id))
    expect(times).toEqual([7_000, 20_000, null])
  })

  test('they are summed only if every stage came to its end', () => {
    const part = (id: string, stepsMs?: number) => ({ id, figures: { stepsMs, restartsOfAllAgents: 1, ended: [id] } })
    const parts = [part('commit', 100_000), part('stage-a', 60_000), part('stage-b', 70_000), part('rollback')]
    expect(stagesSummed(parts)).toEqual({
      stages: { restartsOfAllAgents: 2, seconds: 130, commitSeconds: 100, ended: ['stage-a', 'stage-b'] },
    })
    expect(stagesSummed([...parts, part('stage-c')])).toEqual({})
  })
})

test('a part goes on after a check has thrown, and keeps all problems and figures', async () => {
  const checks = [() => Promise.reject(new Error('gone')), async () => ({ problems: ['late'], figures: { cells: 1 } })]
  expect(await runPart({ id: 'a', title: 'A', checks })).toMatchObject({
    problems: ['gone', 'late'],
    figures: { cells: 1 },
  })
})

describe('the knocks at closed ports', () => {
  const paths = doorPaths({ nodes: [{ address: '192.168.77.11' }], isDualStack: false })
  const [ofHost, accepted, kept] = Object.keys(paths)
  function problems(changed, mayAcceptedOpen) {
    const refused = Object.keys(paths).map((id) => [id, [{ startMs: 1, answerMs: null }]])
    const attempts = new Map([...refused, ...Object.entries(changed)])
    return judgeKnocks(paths, { attempts, lost: new Map() }, mayAcceptedOpen).problems
  }
  const answered = [{ startMs: 1, answerMs: 2 }]

  test('only the accepted one may open, and only when it is due', () => {
    expect(problems({}, false)).toEqual([])
    expect(problems({ [accepted]: answered }, true)).toEqual([])
    expect(problems({ [accepted]: answered }, false)).toHaveLength(1)
    expect(problems({ [ofHost]: answered, [kept]: answered }, true)).toHaveLength(2)
  })

  test('a port where nobody knocked is not called closed', () => {
    expect(problems({ [kept]: [] }, false)).toEqual([`nobody knocked at ${kept}`])
  })
})

describe('the day after', () => {
  const pod = { uid: '1', namespace: 'shop', name: 'web', isRunning: true, restarts: 0, address: '10.42.0.5' }

  test.each([
    [{}, []],
    [{ uid: '2' }, ['shop/web has ended']],
    [{ isEnding: true }, ['shop/web has ended']],
    [{ restarts: 1 }, ['shop/web has restarted']],
    [{ address: '10.42.0.6' }, ['shop/web had 10.42.0.5, and has 10.42.0.6']],
  ])('a pod with %j', (changed, problems) => expect(podsChanged([pod], [{ ...pod, ...changed }])).toEqual(problems))

  test('a hand-over that changes a setting is seen, though nothing restarts for it', () => {
    const look = (data, ...more) =>
      objectsSchema.parse({ items: [{ kind: 'ConfigMap', metadata: { name: 'cilium-config' }, data }, ...more] })
    const before = look({ ipam: 'kubernetes', 'tunnel-port': '8473' })
    const envoy = { kind: 'DaemonSet', metadata: { name: 'cilium-envoy' }, spec: {} }
    expect(objectsChanged(before, look({ 'tunnel-port': '8473', ipam: 'kubernetes' }))).toEqual([])
    expect(objectsChanged(before, look({ ipam: 'kubernetes' }, envoy))).toEqual([
      'ConfigMap/cilium-config has changed: tunnel-port',
      'DaemonSet/cilium-envoy is new',
    ])
  })

  test.each([
    [{ 'policy-cidr-match-mode': '' }, 0],
    [{ 'policy-cidr-match-mode': 'nodes' }, 1],
    [{ 'agent-not-ready-taint-key': '' }, 1],
  ])('a hand-over that drops %j has %i problems', (data, count) => {
    const look = (data) => new Map([['ConfigMap/cilium-config', data]])
    expect(objectsChanged(look(data), look({}))).toHaveLength(count)
  })
})

test('a new pod gets more time only in the announced minute after a restart of K3s', () => {
  using run = mkdtempDisposableSync(join(tmpdir(), 'gate-'))
  const announced = 'For a minute after each\n  restart of K3s, Cilium may drop the packets of new pods'
  function mayWait(stepId: string, laterMs: number, plan = announced) {
    const entry = { kind: 'undone', time: new Date(0).toISOString(), stepId }
    writeFileSync(join(run.path, 'journal.jsonl'), `${JSON.stringify(entry)}\n{"kind":`)
    return followsK3sRestart({ newestRun: () => run.path }, plan, laterMs)
  }
  expect(mayWait('kube-proxy-off-servers', 60_000)).toBe(true)
  expect(mayWait('servicelb-off-servers', 60_000)).toBe(true)
  expect(mayWait('kube-proxy-off-agents-back', 1_000)).toBe(true)
  expect(mayWait('kube-proxy-off-servers', 60_001)).toBe(false)
  expect(mayWait('kube-proxy-off-servers', 1_000, 'the Kubernetes API')).toBe(false)
  expect(mayWait('commit-servers-back', 1_000)).toBe(false)
})
