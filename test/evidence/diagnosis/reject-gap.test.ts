import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { policySpecSchema } from '../../../src/access/kube/policy-spec.ts'
import { policyVerdict } from '../../../src/cluster/policies/verdict.ts'
import type { Evidence } from '../../../src/evidence/baseline/evidence.ts'
import type { Diagnosis } from '../../../src/evidence/diagnosis/diagnosis.ts'
import { rejectGap } from '../../../src/evidence/diagnosis/reject-gap.ts'
import { rejectGap as gapEvidence } from './support/causes.ts'
import { attempts, inBursts, series, works } from './support/evidence.ts'

function found(evidence: Evidence): Diagnosis {
  const { diagnosis } = rejectGap.judge(evidence)
  if (diagnosis === null) throw new Error('the cause was not found')
  return diagnosis
}
const affected = (evidence: Evidence) =>
  evidence.series.filter(({ from, allowed }) => from === 'automation/homeassistant' && allowed !== false)
const holds = ({ points }: Diagnosis) => points.map((point) => point.holds)

describe('the six points', () => {
  test('all hold, each with its figure', () => {
    const { points, confidence, where } = found(gapEvidence())
    expect(confidence).toBe('certain')
    expect(points.map(({ holds: one }) => one)).toEqual(Array(6).fill('true'))
    expect(points[0]?.figure).toBe('72 of 240 (30 %)')
    expect(points[1]?.figure).toBe('72 of 72 (100 %) with an error, 72 at once')
    expect(points[3]?.figure).toMatch(/^72 of 72 \(100 %\) of the failures; 1 policy selects them$/)
    expect(points[5]?.figure).toBe('selected 72 of 240 (30 %), not selected 0 of 480 (0 %)')
    expect(where).toEqual(['automation/homeassistant', 'node s1'])
  })

  test('without REJECT counters, the point is unknown and the cause is not certain', () => {
    const evidence = gapEvidence()
    for (const samples of evidence.rejects) samples.problem = 'no iptables'
    const { diagnosis, notMeasured } = rejectGap.judge(evidence)
    expect(diagnosis && holds(diagnosis)[2]).toBe('unknown')
    expect(diagnosis?.confidence).toBe('likely')
    expect(notMeasured).toEqual(['REJECT counters of automation/homeassistant: no iptables'])
  })

  test('if neither kube-router nor the API was watched, it is unknown whether failures come with changes', () => {
    const evidence = { ...gapEvidence(), churn: [], rejects: [] }
    expect(holds(found(evidence))[4]).toBe('unknown')
  })

  test('if policies select every pod, there is nothing to compare with', () => {
    const evidence = gapEvidence()
    evidence.series = evidence.series.filter(({ fromSelected, toSelected }) => fromSelected || toSelected)
    expect(holds(found(evidence))[5]).toBe('unknown')
  })

  test('rejected attempts that look like time-outs count if the REJECT counters explain them', () => {
    const evidence = gapEvidence()
    const mixed = attempts((after, index) =>
      after % 7_000 >= 2_000 ? [2, 'ok'] : index % 14 === 0 ? [1, 'refused'] : [1_000, 'timeout'],
    )
    for (const one of affected(evidence)) one.attempts = mixed
    expect(found(evidence).points[1]).toMatchObject({ holds: 'true', figure: expect.stringContaining('at once') })
  })
})

test('an error that arrives only with the next SYN, a second later, counts too', () => {
  const evidence = gapEvidence()
  for (const one of affected(evidence))
    one.attempts = attempts((after) => (after % 7_000 < 2_000 ? [1_010, 'refused'] : [2, 'ok']))
  expect(found(evidence).points[1]).toMatchObject({ holds: 'true', figure: expect.stringContaining('72 of 72') })
})

test('failing connections to the API do not lower the confidence', () => {
  const evidence = gapEvidence()
  const to = { to: 'service:default/kubernetes', toNode: null }
  for (const from of ['vms/other', 'edge/probe-s1'])
    evidence.series.push(series({ from, fromNode: 's1', ...to }, inBursts(60_000, 30_000), { sort: 'api', port: 443 }))
  expect(found(evidence).confidence).toBe('certain')
})

describe('the cause is not named', () => {
  test('when packets are rejected all the time, and not more during the failures', () => {
    const evidence = gapEvidence()
    for (const { rejects } of evidence.rejects)
      for (const one of rejects) one.increments = one.increments.map(([at]) => [at, 6])
    expect(rejectGap.judge(evidence).diagnosis).toBeNull()
  })

  test('when no attempt gets an error', () => {
    const evidence = gapEvidence()
    for (const one of affected(evidence)) one.attempts = attempts(inBursts(7_000, 2_000, 'timeout'))
    expect(rejectGap.judge(evidence).diagnosis).toBeNull()
  })

  test('when pods that no policy selects fail as well', () => {
    const evidence = gapEvidence()
    evidence.series.push(
      series({ from: 'edge/probe-s1', fromNode: 's1', to: 'vms/other', toNode: 's1' }, inBursts(7_000, 2_000)),
    )
    expect(rejectGap.judge(evidence).diagnosis).toBeNull()
  })

  test.each([
    [2, false],
    [3, true],
  ])('after %i failures the cause is found: %s', (count, isFound) => {
    const evidence = gapEvidence()
    const [first, second] = affected(evidence)
    if (first) first.attempts = attempts((after, index) => (index < count ? [1, 'refused'] : works(after, index)))
    if (second) second.attempts = attempts(works)
    expect(rejectGap.judge(evidence).diagnosis !== null).toBe(isFound)
  })
})

test('the figures have the failure rate with its interval, bursts, and rewrites of the rules', () => {
  const { figures } = found(gapEvidence())
  const of = (what: string) => figures.find((figure) => figure.what.startsWith(what))
  expect(of('failed attempts of the affected')).toMatchObject({ value: 30, unit: '%' })
  const [low = 0, high = 100] = of('failed attempts of the affected')?.interval ?? []
  expect(low).toBeLessThan(30)
  expect(high).toBeGreaterThan(30)
  expect(of('bursts')).toMatchObject({ value: 9 })
  expect(of('longest burst')).toMatchObject({ value: 2_000 })
  expect(of('rewrites')).toMatchObject({ value: 9, unit: '/min' })
})

test('CronJobs are counted by their pods, and the advice suspends the busiest CronJobs', () => {
  const { details, advice } = found(gapEvidence())
  expect(details?.[0]?.rows.map(([name, , changes, share]) => [name, changes, share])).toEqual([
    ['infra/home-ip-updater', '12', '55 %'],
    ['monitoring/cloudfront-to-loki', '6', '27 %'],
    ['monitoring/agilepoker-to-loki', '4', '18 %'],
  ])
  expect(advice.flatMap(({ command }) => command ?? [])).toContain(
    'migrate diagnose --suspend-cronjobs infra/home-ip-updater,monitoring/cloudfront-to-loki,monitoring/agilepoker-to-loki --for 5m',
  )
})

test('test A opens only the egress of the pod, and the manifest of test B puts the policy back', () => {
  const evidence = gapEvidence()
  const { kube } = evidence.facts
  const manifests = found(evidence).advice.flatMap(({ manifest }) => (manifest === undefined ? [] : [parse(manifest)]))
  const [opened, deleted] = manifests.map(({ metadata, spec }) => ({
    namespace: metadata.namespace as string,
    name: metadata.name as string,
    spec: policySpecSchema.parse(spec),
  }))
  if (!opened || !deleted) throw new Error('no manifests')
  const podOf = (name: string) => {
    const pod = kube.pods.find((one) => one.name === name)
    if (!pod) throw new Error(name)
    return { kind: 'pod' as const, pod }
  }
  const flow = (from: string, to: string) => ({
    from: podOf(from),
    to: podOf(to),
    port: 8080,
    protocol: 'TCP' as const,
  })
  const outward = flow('homeassistant', 'probe-s2')
  const inward = flow('probe-s2', 'homeassistant')
  const judge = (policies: typeof kube.policies, one: typeof outward) =>
    policyVerdict({ ...kube, policies }, one).allowed
  expect([judge(kube.policies, outward), judge(kube.policies, inward)]).toEqual([false, false])
  const withOpened = [...kube.policies, opened]
  expect([judge(withOpened, outward), judge(withOpened, inward)]).toEqual([true, false])
  expect(deleted).toEqual(kube.policies.find(({ name }) => name === 'homeassistant'))
})
