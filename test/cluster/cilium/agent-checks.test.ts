import { describe, expect, test } from 'vitest'
import { agentsEverywhere, agentsHealthy } from '../../../src/cluster/cilium/agent-checks.ts'
import { admittedLabel } from '../../../src/cluster/cilium/labels.ts'
import { routedFacts, someValues } from '../../support/routed-facts.ts'

test('agentsEverywhere blocks when the DaemonSet leaves out a node, not when agents are not ready', () => {
  const facts = routedFacts('tunnel')
  facts.kube.cilium.daemonSet = { desired: 4, ready: 0, updated: 1, generation: 2, observed: 2 }
  expect(agentsEverywhere(facts)).toMatchObject({ level: 'fine' })
  facts.kube.cilium.daemonSet = { desired: 3, ready: 3, updated: 3, generation: 2, observed: 2 }
  expect(agentsEverywhere(facts)).toMatchObject({
    level: 'blocks',
    detail: "Cilium's DaemonSet has agents on 3 of 4 nodes",
  })
})

describe('agentsHealthy', () => {
  /** Cilium is limited to these nodes. */
  function limitedTo(...names: string[]) {
    const facts = routedFacts('tunnel')
    const values = someValues('tunnel', { nodeSelector: admittedLabel })
    const { cilium } = facts.kube
    cilium.chart = { by: 'helm-chart-object', version: '1.17.6', values }
    cilium.agents = cilium.agents.filter(({ node }) => names.includes(node))
    const one = { desired: names.length, ready: names.length, updated: names.length, generation: 2, observed: 2 }
    cilium.daemonSet = { ...cilium.daemonSet, ...one }
    for (const node of facts.kube.nodes) if (names.includes(node.name)) Object.assign(node.labels, admittedLabel)
    return facts
  }

  test('ignores nodes where Cilium may not run yet', () => {
    const facts = limitedTo('a1')
    for (const name of ['s1', 's2', 's3']) facts.nodes[name]?.network.links.splice(1)
    expect(agentsHealthy(facts, 8473)).toMatchObject([{ level: 'fine', detail: 'a1' }])
  })

  test('blocks when agents are ready but a tunnel is down or uses another port', () => {
    const facts = limitedTo('a1', 's1')
    const link = facts.nodes.s1?.network.links.find(({ name }) => name === 'cilium_vxlan')
    if (!link) throw new Error('no tunnel')
    expect(agentsHealthy(facts, 8474)).toMatchObject([
      { level: 'blocks', detail: expect.stringMatching(/uses UDP port 8473/) },
    ])
    link.up = false
    expect(agentsHealthy(facts, 8473)).toMatchObject([{ level: 'blocks', detail: expect.stringMatching(/s1.*DOWN/) }])
  })
})
