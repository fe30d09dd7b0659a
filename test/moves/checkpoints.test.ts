import { expect, test } from 'vitest'
import { stepNamed } from '../../src/moves/checkpoints.ts'

const steps = ['proved', 'switch'].map((stepId) => ({ stepId }))

test.each([
  ['before-switch', 'proved'],
  ['proved', 'proved'],
  // The caller refuses this.
  ['trail', 'trail'],
])('%s means %s', (id, meant) => expect(stepNamed(steps, id)).toBe(meant))

test("a runbook's own step before-switch keeps its name", () => {
  expect(stepNamed([...steps, { stepId: 'before-switch' }], 'before-switch')).toBe('before-switch')
})
