import { describe, expect, test } from 'vitest'
import type { JournalEntry, JournalRecord } from '../../src/engine/records.ts'
import { runEndText } from '../../src/report/run-end.ts'
import type { Attempt } from '../../src/traffic/probes/attempts.ts'
import { someFacts } from '../support/some-facts.ts'
import { planOf } from './course.ts'
import { planFixture } from './plan-fixture.ts'

const t0 = Date.UTC(2026, 10, 21, 22)
const lasts = { targets: 1, until: 'healthy', wayBack: { from: 'start-servers', until: 'cluster-way-back' } }
const plan = {
  ...planFixture,
  steps: planFixture.steps.map((step) =>
    step.stepId === 'stop-servers' ? { ...step, outage: { what: 'the API', expectedMs: 90_000, lasts } } : step,
  ),
}

type History = [second: number, JournalRecord][]
const begun: History = [
  [0, { kind: 'run-started', runId: 'r', planId: 'p', planDigest: 'd', runbook: 'b', params: {}, operator: 'o' }],
  [1, { kind: 'recorded', stepId: 'record-before', name: 'before', file: 'records/before.json', sha256: 'd' }],
]
const apiStopped: History = [
  [5, { kind: 'step-started', stepId: 'stop-servers' }],
  [5, { kind: 'intent', taskId: 't', stepId: 'stop-servers', target: 's1', change: {}, undo: { how: 'start it' } }],
]
const rest: History = [
  [10, { kind: 'step-started', stepId: 'set-flags' }],
  [20, { kind: 'step-started', stepId: 'recreate-pods' }],
  [30, { kind: 'run-finished' }],
]
const rollback = (to: string | null): History => [
  [40, { kind: 'rollback-started', to, operator: 'o' }],
  [60, { kind: 'rollback-finished', to }],
]

/** Two attempts a second. They fail between `from` and `to`, in seconds. */
const probed = (id: string, from = 0, to = 0, seconds = 30): Attempt[] =>
  Array.from({ length: seconds * 2 }, (_, n) => ({
    id,
    atMs: t0 + n * 500,
    durationMs: 5,
    said: null,
    firstByteMs: null,
    outcome: n / 2 >= from && n / 2 < to ? 'timeout' : 'ok',
  }))

function screen(history: History, attempts: Attempt[], beforehand: string[] = [], run = plan, records = {}): string {
  const journal = history.map(
    ([second, record], seq): JournalEntry => ({
      seq,
      prev: '',
      time: new Date(t0 + second * 1000).toISOString(),
      ...record,
    }),
  )
  const ended = { plan: run, journal, attempts, before: null, after: null, beforehand, stateDir: '/home/.migrate' }
  return runEndText({ ...ended, ...records }, 80)
}

const owned = /^You now have:\n( .*\n)+/m
/** Without what the owner now has. */
const end = (...given: Parameters<typeof screen>): string[] =>
  screen(...given)
    .replace(owned, '')
    .trim()
    .split('\n')

const next = 'Next: migrate verify (compares with before), migrate report (all details)'

test('a run ends with what was interrupted, for how long, and what to do next', () => {
  const healthy: History = [[9, { kind: 'gate-passed', stepId: 'healthy', findings: [] }]]
  const attempts = [
    ...probed('a/x>shop/web:80', 21, 25),
    ...probed('a/x>shop/db:5432'),
    ...probed('a/x>dns:kube-system/kube-dns:53', 12, 14),
    ...probed('a/x>service:default/kubernetes:443', 6, 9),
  ]
  expect(end([...begun, ...apiStopped, ...healthy, ...rest], attempts)).toEqual([
    'Interrupted:',
    '  Kubernetes API  down for 4 s (planned: about 1 min 30 s)',
    '  pods            up to 4 s at a time (1 of 2 probed connections)',
    '  DNS             up to 2 s at a time (1 of 1 probed connections)',
    'Longest: 4 s, on a connection to shop/web:80',
    'Interrupted for longer than the plan announced: 2 s in step set-flags',
    next,
  ])
})

test('a single lost attempt, or a pair that failed before the run, is shown but is not blamed on a step', () => {
  const lines = end(
    [...begun, ...rest],
    [...probed('a/x>b/y:80', 12, 12.5), ...probed('a/x>b/z:80', 12, 15)],
    ['a/x>b/z:80'],
  )
  expect(lines[1]).toContain('2 of 2 probed connections')
  expect(lines.join()).not.toContain('announced')
})

test('when no probe was interrupted, the last lines claim only what was measured', () => {
  expect(end([...begun, ...rest], probed('a/x>b/y:80'))).toEqual([
    'New connections worked throughout on the one probed path.',
    'Connections that were already open were not measured.',
    next,
  ])
  expect(end([...begun, ...rest], [])[0]).toBe('Interruptions were not measured.')
})

test('an announced end of open connections is repeated if its step ran, although no probe shows it', () => {
  const outage = { what: 'new pods; open connections of pods to Services. These connections break', expectedMs: 1_000 }
  const cutting = {
    ...plan,
    steps: plan.steps.map((step) => (step.stepId === 'set-flags' ? { ...step, outage } : step)),
  }
  const said = (history: History, attempts: Attempt[]) => screen(history, attempts, [], cutting).replace(/\s+/g, ' ')
  const words = 'not measured. The plan announced an interruption of open connections of pods to Services.'
  for (const attempts of [probed('a/x>b/y:80'), probed('a/x>b/y:80', 21, 25), []])
    expect(said([...begun, ...rest], attempts)).toContain(words)
  expect(said([...begun, ...rest.slice(1)], probed('a/x>b/y:80'))).not.toContain(words)
  expect(said([...begun, ...rest, ...rollback(null)], probed('a/x>b/y:80', 0, 0, 60))).not.toContain(words)
})

test('a rollback does not repeat the outages of its run', () => {
  const history = [...begun, ...rest, ...rollback(null)]
  expect(end(history, probed('a/x>b/y:80', 21, 25, 60))[0]).toMatch(/^New connections worked/)
  expect(end(history, probed('a/x>b/y:80', 41, 44, 60))).toContain('Longest: 3 s, on a connection to b/y:80')
  expect(end(history, probed('a/x>b/y:80', 21, 25, 30))[0], 'the probe had ended').toBe(
    'Interruptions were not measured.',
  )
})

test('a rollback to a checkpoint says that the API is still down, and how to go on', () => {
  expect(end([...begun, ...apiStopped, ...rollback('stop-servers')], [])).toEqual([
    'Interrupted:',
    '  Kubernetes API  STILL DOWN (planned: about 1 min 30 s)',
    '  connections     not measured',
    'Next: the run is unfinished: migrate resume (or: migrate rollback)',
  ])
})

describe('the verdict', () => {
  const found = (id: string, level: string, detail: string, more = {}) => ({ id, level, title: 't', detail, ...more })
  const checked = (second: number, ...findings): History => [[second, { kind: 'gate-passed', stepId: 'a', findings }]]
  const [steps, finished] = [rest.slice(0, -1), rest.slice(-1)]
  const accepted = found('ways-out', 'warns', 'no answer on shop/web -> 10.77.0.0/24:80/tcp. You accepted this loss')

  test('is that of the last check of the traffic, and stands first', () => {
    const checks = [
      ...checked(21, found('pairs-tried', 'warns', 'outdated')),
      ...checked(22, found('ways-tried', 'unknown', 'too many', { atWorst: 'warns' }), accepted),
      ...checked(23, found('room-left', 'warns', 'of no traffic')),
    ]
    expect(end([...begun, ...steps, ...checks, ...finished], probed('a/x>b/y:80')).slice(0, 5)).toEqual([
      'Warnings:',
      `  - ${accepted.detail}`,
      'Not known:',
      '  - too many',
      expect.stringMatching(/^New connections worked/),
    ])
  })

  test("of a rollback is its own, and not the run's", () => {
    const run = [...begun, ...steps, ...checked(22, accepted), ...finished]
    expect(end([...run, ...rollback(null)], [])[0]).toBe('Interruptions were not measured.')
    const [started, [second, last]] = rollback(null)
    const worse = [second, { ...last, findings: [found('dns', 'blocks', 'no DNS')] }]
    expect(end([...run, started, worse], []).slice(0, 2)).toEqual(['Broken:', '  - no DNS'])
  })

  test('does not come from the last attempt of a probe', () => {
    expect(end([...begun, ...rest], probed('a/x>b/y:80', 29.5, 99)).join()).not.toMatch(/FAILING|Broken|longer than/)
  })
})

test('long names stay in one piece within 80 columns', () => {
  const to = 'kube-system/svclb-traefik-e21916a7-557qz-of-a-long-name:80'
  const lines = end([...begun, ...rest], probed(`kube-system/svclb-shop-f8b4a961-5vdjk>${to}`, 21, 25))
  expect(lines).toContain(`  ${to}`)
  expect(lines.filter((line) => line.length > 80)).toEqual([])
})

test('an outage that began in the run does not go on in its rollback', () => {
  const attempts = [...probed('a/x>b/y:80', 21, 55, 60), ...probed('a/x>b/z:80', 50, 52, 60)]
  expect(end([...begun, ...rest, ...rollback(null)], attempts).slice(0, 3)).toEqual([
    'Interrupted:',
    '  pods  up to 2 s at a time (1 of 1 probed connections)',
    'Longest: 2 s, on a connection to b/z:80',
  ])
})

test('two attempts in a row are longer than announced, unless the line often loses one', () => {
  const twice = probed('a/x>b/y:80', 21, 22)
  const lossy = twice.map((one, at) => (at % 12 === 1 ? { ...one, outcome: 'timeout' } : one))
  const steps = plan.steps.map((step) =>
    step.stepId === 'recreate-pods' ? { ...step, outage: { what: 'pod to pod', expectedMs: 500 } } : step,
  )
  const isOverdue = (attempts) =>
    end([...begun, ...rest], attempts, [], { ...plan, steps })
      .join()
      .includes('longer than the plan announced')
  expect([isOverdue(twice), isOverdue(lossy)]).toEqual([true, false])
})

test('a run that has given Cilium its last values says how to hand it over, and its rollback does not', () => {
  const moving = { ...plan, steps: [...plan.steps, { ...plan.steps[0], stepId: 'cilium-alone' }] }
  expect(screen([...begun, ...rest], [], [], moving)).toMatch(/to manage Cilium with .*migrate\s+export\s+FOLDER/s)
  expect(screen([...begun, ...rest, ...rollback(null)], [], [], moving)).not.toContain('export')
})

test('the end gives the longest wait of a new pod, and a rollback only its own', () => {
  const waited = (second: number, ms: number): History => [
    [second, { kind: 'noted', stepId: 'commit-agents', target: 'a1', key: `new pods waited ${ms} 1`, message: '' }],
  ]
  const run = [...begun, ...waited(2, 17_000), ...waited(3, 9_000), ...rest]
  expect(end(run, [])).toContain('New pods waited up to 17 s for their network.')
  expect(end([...run, ...rollback(null).toSpliced(1, 0, ...waited(50, 4_000))], [])).toContain(
    'New pods waited up to 4 s for their network.',
  )
  expect(end([...run, ...rollback(null)], []).join()).not.toContain('New pods')
})

const task = (stepId: string) => ({ taskId: stepId, stepId, target: 'cluster' })
const intent = (stepId: string, change = {}) =>
  ({ kind: 'intent', ...task(stepId), change, undo: { how: '' } }) as const

test('a move ends with the corrections, the accepted harms, the firewall rules that can go, and the folder to keep', () => {
  const accepted = (name: string) => ({ level: 'warns', kind: 'note', title: 't', detail: 'd', accept: [name] })
  const correction = { policy: 'shop/web', manifest: '', replaces: null }
  const later: History = [
    [2, intent('policies-corrected', { corrections: [correction, correction] })],
    [3, { kind: 'gate-passed', stepId: 'a', findings: [accepted('job-skipped:a/b')] }],
  ]
  const listed = (tunnelPort: string) => {
    const after = someFacts()
    after.kube.cilium.config = { 'tunnel-port': tunnelPort }
    const run = { ...plan, findings: [accepted('cni-renamed:x')] }
    return owned
      .exec(screen([...begun, ...later, ...rest], [], [], run, { before: someFacts(), after }))[0]
      .replace(/\n {3,}/g, ' ')
  }
  expect(listed('8473').trim().split('\n')).toEqual([
    'You now have:',
    '  corrections      of the NetworkPolicies shop/web. To remove them: migrate run --runbook after-update',
    '  accepted harms   cni-renamed:x, job-skipped:a/b',
    "  firewall rules   those for flannel's UDP port 8472 and for flannel's interfaces, such as cni0, can go, once you need no rollback",
    '  folder to keep   /home/.migrate, with the inventory. A rollback needs both',
  ])
  expect(listed('8472'), "Cilium has flannel's port").not.toContain('8472')
})

test('a move that restarts pods, and its rollback, say how long policies were not enforced', () => {
  const moving = planOf('k3s-flannel-to-cilium')
  const opened: History = [...begun, [2, intent('policies-way-back')], [3, intent('kube-router-rules')]]
  const run: History = [
    ...opened,
    [116, { kind: 'checkpoint', stepId: 'policies-on' }],
    [120, { kind: 'run-finished' }],
  ]
  const back = (to: string | null, ...more: History): History => [
    ...run,
    [200, { kind: 'rollback-started', to, operator: 'o' }],
    [201, { kind: 'undo-intent', ...task('policies-on'), intent: 3 }],
    ...more,
    [500, { kind: 'rollback-finished', to }],
  ]
  const said = (history: History) => end(history, [], [], moving).filter((line) => line.includes('NetworkPolicies'))
  expect(said(run)).toEqual([expect.stringMatching(/not enforced for 1 min 53 s \(planned: about /)])
  expect(said(back(null, [431, { kind: 'undone', ...task('policies-way-back'), intent: 2 }]))).toEqual([
    '  NetworkPolicies  not enforced for 3 min 50 s (in the rollback)',
  ])
  expect(said(back('pods'))).toEqual([expect.stringContaining('STILL NOT ENFORCED')])
})
