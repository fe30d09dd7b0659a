import { expect, test } from 'vitest'
import { singleStage, stagesOf } from '../../src/library/steps.ts'
import { routedFacts } from '../support/routed-facts.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

test("a runbook file still reads a stage's isProved", () => {
  const inventory = someInventory
  const stages = [
    ...stagesOf({ inventory, facts: someFacts() }),
    singleStage({ inventory, facts: routedFacts('tunnel') }, 'native'),
  ]
  expect(stages.map(({ isProved }) => isProved)).toEqual(stages.map(({ isTested }) => isTested))
  expect(stages.at(0).isProved).toBe(true)
})
