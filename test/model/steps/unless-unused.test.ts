import { expect, test } from 'vitest'
import { checkOf, unlessUnused } from '../../../src/model/steps/finding.ts'
import { someFacts } from '../../support/some-facts.ts'

const day = { fromMs: 0, untilMs: 86_400_000, leftOut: [], flows: [{ via: 'cluster-ip' }] }

test.each([
  ['a day without such a client', day, 'note'],
  ['no recording', undefined, undefined],
  ['less than a day', { ...day, untilMs: 600_000 }, undefined],
  ['a day with gaps', { ...day, leftOut: ['a1 was off'] }, undefined],
  ['a day with such a client', { ...day, flows: [{ via: 'node' }] }, undefined],
])('a warning of clients of NodePorts, after %s', (_, flows, kind) => {
  const warning = checkOf('doors', 'NodePorts answer').warns('clients of shop/web are refused')
  const found = unlessUnused({ ...someFacts(), flows }, ({ via }) => via === 'node', warning)
  expect([found.level, found.kind]).toEqual(['warns', kind])
})
