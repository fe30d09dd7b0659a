import { expect, test } from 'vitest'
import { failureKeepsCilium } from '../../../src/changes/release/failure-policy.ts'

test('verify does not take a release that it could not read for a safe one', () => {
  const facts = { kube: { cilium: { chart: { by: 'helm-chart-object' } } }, installation: { error: 'forbidden' } }
  expect(failureKeepsCilium(facts, 'warns')).toMatchObject([
    { level: 'unknown', atWorst: 'warns', detail: expect.stringContaining('was not read: forbidden') },
  ])
})
