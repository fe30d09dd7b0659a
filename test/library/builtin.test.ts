import { globSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { InputError } from '../../src/base/errors.ts'
import { plan } from '../../src/engine/planner.ts'
import { defineRunbook, phase } from '../../src/library/authoring.ts'
import { tables } from '../../src/library/builtin.ts'
import { fromAnyState } from '../../src/library/for-engine.ts'
import { places } from '../../src/library/rule-steps.ts'
import { builtin, isDone, onRollback } from '../../src/library/steps.ts'
import { runbookOf, runbookOfRun } from '../../src/run/chosen-runbook.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const context = { inventory: someInventory, facts: someFacts() }
const ids = tables.flatMap(Object.keys)

test('no two steps have the same id', () => {
  expect(ids.filter((id, at) => ids.indexOf(id) !== at)).toEqual([])
})

test('a search for an id finds its line in a runbook, unless effects bring the step', () => {
  const files = globSync(fileURLToPath(new URL('../../runbooks/*.ts', import.meta.url)))
  const text = files.map((file) => readFileSync(file, 'utf8')).join('')
  const named = ids.filter((id) => !places.some((place) => place.id === id))
  expect(named.filter((id) => !new RegExp(`(builtin|onRollback)(\\['${id}'\\]|\\.${id})\\(`).test(text))).toEqual([])
})

test('a step of a wave has its number, and only its nodes', () => {
  const step = builtin('cordon', { wave: { number: 2, nodes: ['s2'] } })(context)
  expect([step.id, step.targets(context.facts)]).toEqual(['cordon-2', ['s2']])
})

test.each([
  ['an unknown id', () => builtin('stop-agent'), 'there is no built-in step "stop-agent"'],
  ['a property of every object', () => builtin('constructor'), 'there is no built-in step'],
  ['a wrong value', () => builtin('flags', { flannel: false }), /builtin\('flags'\): flannel: .*"off"\|"on"/],
  ['a misspelt option', () => builtin('flags', { flanel: 'on' }), 'flanel'],
  ['an option of a step without any', () => builtin('quiet', { flannel: 'on' }), 'flannel'],
  ['a missing option', () => builtin('cordon'), "builtin('cordon'): wave"],
  ['a part of the rollback as a step', () => builtin('pods-way-back')(context), 'acts only on rollback'],
  ['a step as a part of the rollback', () => onRollback('pods')(context), 'acts in the run'],
])('%s is refused', (_, write, said) => {
  expect(write).toThrow(InputError)
  expect(write).toThrow(said)
})

test('steps are done when none of them has anything to change', () => {
  expect(isDone(context, [builtin('flags', { flannel: 'on' })])).toBe(true)
  expect(isDone(context, [builtin('flags', { flannel: 'on' }), builtin('flags')])).toBe(false)
})

test('the order seed is flannel-first in a stored plan, and is refused in a new one', () => {
  const runbook = runbookOf('k3s-flannel-to-cilium', someInventory)
  const stored = { ...plan(runbook, { order: 'flannel-first' }, context.facts, {}), params: { order: 'seed' } }
  expect(runbookOfRun(stored, someInventory, undefined).parseParams(stored.params)).toEqual({ order: 'flannel-first' })
  expect(() => runbook.parseParams(stored.params)).toThrow(/flannel-first/)
})

test('a runbook gets the checks that its effects need, and those that it names, at their place', () => {
  const idsOf = (steps) => {
    const own = defineRunbook({ name: 'own', description: 'Ours', phases: () => [phase('all', 'All', steps)] })
    const phases = fromAnyState(own, someInventory).phases({}, context.facts)
    return phases.flatMap(({ steps }) => steps.map(({ id }) => id))
  }
  expect(idsOf([builtin.images()])).toEqual(['images'])
  expect(idsOf([builtin.images(), builtin['cluster-whole']()])).toEqual(['images', 'cluster-whole'])
  expect(idsOf([builtin['etcd-snapshot']()])).toContain('cluster-whole')
})
