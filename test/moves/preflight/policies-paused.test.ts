import { expect, test } from 'vitest'
import { policiesNeverPause } from '../../../src/moves/preflight/policies-paused.ts'
import { policy } from '../../runbooks/spoiled.ts'
import { someFacts } from '../../support/some-facts.ts'

test("a move that restarts pods pauses the policies also if only kube-router's old rules enforce them", () => {
  const facts = someFacts()
  policy({ podSelector: {} })(facts)
  for (const { k3s } of Object.values(facts.nodes)) k3s.flags['disable-network-policy'] = { value: 'true', from: '/c' }
  const toAccept = () => policiesNeverPause.find(facts, { made: [] }).flatMap(({ accept }) => accept)
  expect(toAccept()).toEqual(['policies-paused'])
  for (const { netfilter } of Object.values(facts.nodes)) netfilter.rulesets = {}
  expect(toAccept()).toEqual([])
})
