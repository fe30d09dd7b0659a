import { expect, test } from 'vitest'
import { runbooks } from '../../runbooks/runbooks.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { someInventory } from '../support/some-facts.ts'

test('what can be asked for is what there is, by its own name', () => {
  for (const name of Object.keys(runbooks)) expect(runbookOf(name, someInventory).name).toBe(name)
})

test('a plan of a runbook that this version has not', () => {
  expect(() => runbookOf('constructor', someInventory)).toThrow(
    /there is no runbook "constructor"; expected one of k3s-/,
  )
})
