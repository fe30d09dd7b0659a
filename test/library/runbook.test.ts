import { expect, test } from 'vitest'
import { plan } from '../../src/engine/planner.ts'
import { check, runbooks } from '../../src/index.ts'
import { forEngine } from '../../src/library/for-engine.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const base = runbooks['k3s-flannel-to-cilium']
const up = (id: string) => check({ id, title: 'It is up', passes: () => true })
const idsOf = (runbook) =>
  plan(forEngine(runbook, someInventory), {}, someFacts(), {}).steps.map(({ stepId }) => stepId)

test('removed steps are not planned, and all others are', () => {
  const gone = ['quiet', 'unquiet', 'measure', 'measured', 'ours']
  const edited = base.insertAfter('flags', up('ours')).remove(...gone)
  expect(idsOf(edited)).toEqual(idsOf(base).filter((id) => !gone.includes(id)))
})

test('a replacement takes the place of the step, and may take its id', () => {
  const edited = base.replace('images', up('images'), up('a')).replace('a', up('b'))
  expect(idsOf(edited)).toEqual(idsOf(base).flatMap((id) => (id === 'images' ? [id, 'b'] : id)))
})

test.each([
  ['backup', 'A rollback needs these copies'],
  ['cilium-way-back', 'the rollback rely on it'],
  ['canary-healthy', 'must not skip a check'],
  ['evidence-before', 'to compare the cluster'],
  ['unquiet', 'it ends what quiet begins'],
  ['measured', 'it ends what measure begins'],
  ['image', 'has no step "image" to remove or replace'],
])('to remove or replace %s is refused with the reason', (id, reason) => {
  expect(() => idsOf(base.remove(id))).toThrow(reason)
  expect(() => idsOf(base.replace(id, up(id)))).toThrow(reason)
})
