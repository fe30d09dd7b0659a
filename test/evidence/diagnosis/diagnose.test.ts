import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { evidenceSchema } from '../../../src/evidence/baseline/evidence.ts'
import { diagnose, diagnosesSchema, rules } from '../../../src/evidence/diagnosis/diagnose.ts'
import { causes, healthyOnCilium } from './support/causes.ts'
import { attempts, healthy, works } from './support/evidence.ts'

const named = (ids: readonly { rule: string }[]) => ids.map(({ rule }) => rule)

test('the evidence of these tests has the form of real evidence', () => {
  for (const evidence of [healthy(), healthyOnCilium(), ...Object.values(causes).map((make) => make())])
    evidenceSchema.parse(evidence)
})

test('every rule has a cluster that it must recognise', () => {
  expect(Object.keys(causes)).toEqual(expect.arrayContaining(rules.map(({ id }) => id)))
})

test('nothing is found on a healthy cluster, under flannel or Cilium', () => {
  expect(diagnose(healthy())).toMatchObject({ failures: [], diagnoses: [], notMeasured: [] })
  expect(diagnose(healthyOnCilium())).toMatchObject({ failures: [], diagnoses: [], notMeasured: [] })
})

describe.each(Object.entries(causes))('on a cluster with the cause %s', (cause, make) => {
  test('it is named, and no other cause', () => {
    expect(named(diagnose(make()).diagnoses)).toEqual([cause])
  })

  test('the diagnosis is valid and rests on true points or on failures', () => {
    const found = diagnose(make())
    const [first] = found.diagnoses
    expect(diagnosesSchema.parse(found)).toEqual(found)
    expect(first?.points.some(({ holds }) => holds === 'true') || found.failures.length > 0).toBe(true)
    for (const failure of found.failures) expect(failure.causes).toEqual([cause])
    expect(first?.figures.every(({ value }) => Number.isFinite(value))).toBe(true)
  })
})

test('two causes at the same time are both named', () => {
  const evidence = causes['rule-conflict']?.() ?? healthy()
  const gap = causes['reject-gap']?.() ?? healthy()
  const { diagnoses } = diagnose({ ...gap, signals: evidence.signals })
  expect(named(diagnoses).toSorted()).toEqual(['reject-gap', 'rule-conflict'])
})

test('the more likely cause comes first, also if its rule comes later', () => {
  const evidence = causes['unmanaged-pods']()
  const frozen = causes['frozen-rules']().facts.nodes
  for (const node of Object.values(evidence.facts.nodes)) node.netfilter = frozen[node.name].netfilter
  expect(diagnose(evidence).diagnoses).toMatchObject([
    { rule: 'frozen-rules', confidence: 'certain' },
    { rule: 'unmanaged-pods', confidence: 'likely' },
  ])
})

test('what was not measured is listed once', () => {
  const evidence = { ...healthy(), notMeasured: ['pods of s3: no answer', 'pods of s3: no answer'] }
  expect(diagnose(evidence).notMeasured).toEqual(['pods of s3: no answer'])
})

test('nothing is found if only denied pairs fail, and a few other attempts are lost', async () => {
  const outcome = fc.constantFrom('refused', 'timeout', 'unreachable', 'reset', 'ok')
  await fc.assert(
    fc.property(
      fc.array(outcome, { minLength: 120, maxLength: 120 }),
      fc.array(fc.nat(119), { maxLength: 2 }),
      fc.array(fc.nat(200), { minLength: 60, maxLength: 60 }),
      fc.array(fc.nat(59_000), { maxLength: 40 }),
      (denied, lost, refusals, reconciles) => {
        const evidence = healthy()
        for (const series of evidence.series) {
          series.attempts =
            series.allowed === false
              ? attempts((_, index) => [1, denied[index] ?? 'refused'])
              : attempts((after, index) => (lost.includes(index) ? [1_000, 'timeout'] : works(after, index)))
        }
        for (const samples of evidence.rejects) {
          samples.reconcilesMs = reconciles.map((after) => evidence.fromMs + after)
          for (const one of samples.rejects)
            one.increments = refusals.map((packets, second) => [evidence.fromMs + second * 1000, packets])
        }
        expect(named(diagnose(evidence).diagnoses)).toEqual([])
      },
    ),
  )
})
