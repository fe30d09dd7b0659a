import { expect, test } from 'vitest'
import { backendAnnotation } from '../../../src/cluster/flannel/network.ts'
import { newcomers } from '../../../src/moves/in-place/newcomers.ts'
import { keepInventory, trialFacts } from '../../support/kept-facts.ts'

test.each([
  { when: 'in the trial', level: 'blocks' },
  { when: 'with flannel, just before the commit', isOff: true, ranFlannel: true, level: 'blocks' },
  { when: 'when flannel is off', isOff: true, level: 'unknown' },
  { when: 'and has moved', isOff: true, ranFlannel: true, hasAgent: true, level: 'unknown' },
])('a node that the inventory lacks has joined $when: $level', ({ isOff, ranFlannel, hasAgent, level }) => {
  const facts = trialFacts()
  expect(newcomers(facts, keepInventory)).toEqual([])
  const { nodes, cilium } = facts.kube
  nodes.push({ ...nodes[0], name: 'a9', annotations: ranFlannel ? { [backendAnnotation]: 'vxlan' } : {} })
  cilium.chart ??= { by: 'helm', version: null, values: '' }
  if (hasAgent) cilium.agents.push({ node: 'a9' })
  if (isOff)
    for (const { k3s } of Object.values(facts.nodes)) k3s.flags['flannel-backend'] = { value: 'none', from: '' }
  expect(newcomers(facts, keepInventory)).toMatchObject([{ target: 'a9', level }])
})
