import { expect, test } from 'vitest'
import { clusterPace, probePaceOf } from '../../../src/cluster/host/pace.ts'
import { someFacts } from '../../support/some-facts.ts'

test.each([
  [2, 1, 1],
  [8, 2, 1],
  [14, 3, 1],
  [70, 3, 3],
])('where a program starts in %i ms, probes have the pace %i and guards %i', (startMs, ofProbes, ofGuards) => {
  const facts = someFacts()
  facts.nodes.a1.host.startMs = startMs
  expect([probePaceOf(facts, 'a1'), probePaceOf(facts, 's1'), clusterPace(facts)]).toEqual([ofProbes, 1, ofGuards])
})
