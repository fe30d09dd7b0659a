import { expect, test } from 'vitest'
import { stepNamed } from '../../../src/moves/stages/step-named.ts'

const steps =
  'proved move settings-values settings-agents-1 settings hubble envoy-values envoy-agents-1 envoy addresses'
    .split(' ')
    .map((stepId) => ({ stepId }))

test.each([
  ['before-switch', 'proved'],
  ['proved', 'proved'],
  ['hubble', 'hubble'],
  ['hubble-agents-1', 'settings-agents-1'],
  ['unproved-values', 'envoy-values'],
  ['unproved', 'addresses'],
  // The caller refuses these.
  ['hubble-agents-2', 'hubble-agents-2'],
  ['dsr-values', 'dsr-values'],
  ['envoy-portmap', 'envoy-portmap'],
  ['unproved-', 'unproved-'],
  ['trail', 'trail'],
])('%s means %s', (id, meant) => expect(stepNamed(steps, id)).toBe(meant))

test("a runbook's own step before-switch keeps its name", () => {
  expect(stepNamed([...steps, { stepId: 'before-switch' }], 'before-switch')).toBe('before-switch')
})
