import { describe, expect, test } from 'vitest'
import { processSpecific } from '../../../src/evidence/diagnosis/process-specific.ts'
import { processSpecific as evidenceOf } from './support/causes.ts'
import { attempts, fromMs, inBursts, works } from './support/evidence.ts'

const judge = processSpecific.judge

test('without a trace, the node and its other pods are the control', () => {
  const { diagnosis } = judge(evidenceOf())
  expect(diagnosis?.confidence).toBe('likely')
  expect(diagnosis?.points.map(({ holds, figure }) => `${holds}: ${figure}`)).toEqual([
    'true: 112 of 240 (46.7 %), 2 targets',
    'true: 0 of 240 (0 %) failed',
    'true: 0 of 240 (0 %) failed',
    'true: no policy selects the source or destination of the 112 failures',
  ])
  expect(diagnosis?.details?.[0]?.rows).toContainEqual([
    'multicast groups',
    '239.255.255.250 224.0.0.251 224.0.0.1',
    '224.0.0.1',
  ])
  expect(diagnosis?.details?.[0]?.rows).toContainEqual(['routes found', '100/100', 'none'])
})

test("if the pod's network namespace was not read, the report says so", () => {
  const { diagnosis, notMeasured } = judge({ ...evidenceOf(), podNetworks: [] })
  expect([diagnosis?.details, notMeasured]).toEqual([[], ['the network namespace of home/ha']])
})

describe('the cause is not named', () => {
  const of = (from: string) => (evidence: ReturnType<typeof evidenceOf>) =>
    evidence.series.filter((one) => one.from === from)

  test('when the other pods on the node fail too', () => {
    const evidence = evidenceOf()
    for (const from of ['home/debug', 'edge/probe-s1', 'shop/cli'])
      for (const one of of(from)(evidence)) one.attempts = attempts(inBursts(15_000, 7_000, 'unreachable'))
    expect(judge(evidence).diagnosis).toBeNull()
  })

  test('when only one target fails, or few of many', () => {
    const evidence = evidenceOf()
    for (const one of of('home/ha')(evidence)) if (one.to !== 'home/bridge') one.attempts = attempts(works)
    expect(judge(evidence).diagnosis).toBeNull()
    const many = evidenceOf()
    const [first] = of('home/ha')(many)
    for (const to of ['x', 'y']) if (first) many.series.push({ ...first, id: to, to, attempts: attempts(works) })
    expect(judge(many).diagnosis).toBeNull()
  })

  test('when only external targets fail, and no other pod on the node tries them', () => {
    const evidence = evidenceOf()
    for (const one of of('home/ha')(evidence)) one.attempts = attempts(works)
    const [first] = of('home/ha')(evidence)
    for (const host of ['met.no', 'google.com'])
      if (first)
        evidence.series.push({
          ...first,
          id: host,
          to: `external:${host}`,
          sort: 'external',
          attempts: attempts(inBursts(15_000, 7_000, 'unreachable')),
        })
    expect(judge(evidence).diagnosis).toBeNull()
  })

  test("when a policy selects the pod and the pod's REJECT counter rises with the failures", () => {
    const evidence = evidenceOf()
    for (const one of of('home/ha')(evidence)) one.fromSelected = true
    const increments = Array.from({ length: 60 }, (_, second): [number, number] => [
      fromMs + second * 1000 + 300,
      (second * 1000) % 15_000 < 7_000 ? 8 : 0,
    ])
    for (const samples of evidence.rejects)
      if (samples.node === 's1') samples.rejects = [{ namespace: 'home', pod: 'ha', increments }]
    expect(judge(evidence).diagnosis).toBeNull()
  })
})

test('if a policy selects the pod and its REJECT counters are not known, the cause is only possible', () => {
  const evidence = { ...evidenceOf(), rejects: [] }
  for (const one of evidence.series) if (one.from === 'home/ha') one.fromSelected = true
  expect(judge(evidence).diagnosis?.confidence).toBe('possible')
})
