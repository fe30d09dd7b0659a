import { expect, test } from 'vitest'
import type { Plan, PlannedStep } from '../../src/engine/model.ts'
import { comparisonText, outlineOf } from '../../src/report/plan-comparison.ts'
import { planFixture } from './plan-fixture.ts'

const step = (stepId: string, more: Partial<PlannedStep> = {}): PlannedStep => ({
  phaseId: 'p',
  phaseTitle: 'P',
  stepId,
  title: stepId,
  why: '',
  kind: 'change',
  undo: { how: 'back' },
  tasks: [{ target: 's1', change: {}, fingerprint: {}, rendering: { summary: '' } }],
  ...more,
})

const plan = (steps: PlannedStep[]): Plan => ({
  ...planFixture,
  runbook: 'way',
  params: { order: 'staged' },
  findings: [],
  steps,
})

test('shows what is open, from which step to which, and for how long. Steps without changes take no time', () => {
  const { open, estimatedMs } = outlineOf(
    plan([
      step('begin', { takesMs: 1_000 }),
      step('purge', { exposure: 'all of it', takesMs: 4_000 }),
      step('move', { takesMs: 10_000 }),
      step('so-already', { takesMs: 60_000, tasks: [] }),
      step('close', { exposure: 'nothing', takesMs: 6_000 }),
      step('end', { takesMs: 30_000 }),
    ]),
  )
  expect(open).toEqual([{ from: 'purge', to: 'close', what: 'all of it', lastsMs: 20_000 }])
  expect(estimatedMs).toBe(51_000)
})

test('plans side by side: outage, rollback, blockers and options', () => {
  const one = plan([step('stop', { outage: { what: 'the API', expectedMs: 60_000 } })])
  const other: Plan = {
    ...plan([step('turn', { pointOfNoReturn: 'it takes a restart' }), step('burn', { undo: { impossible: 'gone' } })]),
    runbook: 'other',
    params: {},
    findings: ['s1', 's2'].map((name) => ({ level: 'blocks', title: 'etcd is healthy', detail: `${name} is down` })),
  }
  const lines = comparisonText([one, other], ['keep', '10.52.0.0/16'], { colour: false, width: 120 }).split('\n')
  const row = (name: string) => lines.find((line) => line.startsWith(name)) ?? ''
  expect(lines[0]).toMatch(/^ +way staged +other$/)
  expect(row('interrupted')).toMatch(/1 min: the API +nothing/)
  expect(lines.join('\n')).toMatch(
    /undoes every step +from turn on: it takes a restart\n +impossible from burn on: gone/,
  )
  expect(lines.join('\n')).toMatch(/blocked by +nothing +s1 is down\n +and 1 more: migrate preflight/)
  expect(row('inventory')).toMatch(/cilium.podCidr: keep +cilium.podCidr: 10.52.0.0\/16/)
  expect(row('options')).toMatch(/--runbook way --order staged +--runbook other/)
  expect(
    comparisonText([{ ...other, steps: other.steps.slice(0, 1) }], ['keep'], { colour: false, width: 120 }),
  ).toMatch(/rollback +undoes every step\n +from turn on: it takes a restart\n/)
})

test('plans that do not fit side by side stand one below the other', () => {
  const plans = ['one', 'two', 'three'].map((name) => ({ ...plan([]), runbook: `k3s-flannel-to-cilium-${name}` }))
  const lines = comparisonText(plans, ['keep', 'keep', 'keep'], { colour: false, width: 80 }).split('\n')
  expect(lines.filter((line) => line.startsWith('options'))).toEqual(
    plans.map(({ runbook }) => `options      --runbook ${runbook} --order staged`),
  )
  expect(lines.filter((line) => line.length > 80)).toEqual([])
})

test('the name of a plan cannot control the terminal', () => {
  expect(
    comparisonText([{ ...planFixture, runbook: 'a\u001b[2Jb' }], ['keep'], { colour: false, width: 120 }),
  ).not.toContain('\u001b')
})
