import { describe, expect, test } from 'vitest'
import { routedByTunnel, routingInForce } from '../../../src/cluster/values/routing-checks.ts'
import type { Finding } from '../../../src/engine/model.ts'
import { route, routedFacts, someValues } from '../../support/routed-facts.ts'
import { someInventory } from '../../support/some-facts.ts'
import { presetFits } from '../../support/stage-rules.ts'

const levels = (findings: readonly Finding[]) => findings.map(({ level }) => level)

test('routedByTunnel blocks native routing and names the runbook that changes it', () => {
  expect(routedByTunnel(routedFacts('tunnel'), '').level).toBe('fine')
  expect(routedByTunnel(routedFacts('native'), 'it would hurt')).toMatchObject({
    level: 'blocks',
    detail: 'Cilium routes natively: it would hurt',
    fix: 'change this first: migrate run --runbook routing-mode-change --to tunnel',
  })
})

test('routingInForce blocks when a node or the ConfigMap is in another mode', () => {
  const facts = routedFacts('native')
  const wanted = { mode: 'native' as const, tunnelPort: 8473 }
  expect(levels(routingInForce(facts, wanted, someValues('native')))).toEqual(['fine', 'fine'])
  route(facts, 's2', 'tunnel')
  facts.kube.cilium.config = { ...facts.kube.cilium.config, 'routing-mode': 'tunnel' }
  expect(routingInForce(facts, wanted, someValues('native'))).toMatchObject([
    { level: 'blocks', detail: expect.stringMatching(/^s2: /) },
    { level: 'blocks', detail: expect.stringMatching(/routing-mode: tunnel/) },
  ])
})

describe("the release's own values in a change of the routing", () => {
  const ofValues = /^(values-routing|routing-pod-addresses|pod-mtu)$/
  const judged = (facts, to: string) =>
    presetFits({ facts, inventory: someInventory }, 'routing-mode-change', { to }).filter(({ id }) => ofValues.test(id))
  const problems = (findings: readonly Finding[]) => findings.filter(({ level }) => level !== 'fine')

  test.each([
    ['native', { cleanState: true }, /cleanState is true: each start/],
    ['tunnel', { cleanBpfState: true }, /cleanBpfState is true: each start/],
    ['tunnel', { installNoConntrackIptablesRules: true }, /needs native routing/],
    ['tunnel', { loadBalancer: { mode: 'dsr' } }, /loadBalancer\.mode is "dsr"/],
  ] as const)('blocks a change to %s with %o', (mode, over, detail) => {
    const facts = routedFacts('native')
    facts.kube.cilium.chart = { by: 'helm', version: '1.17.6', values: someValues('native', over) }
    const found = judged(facts, mode).filter(({ level }) => level === 'blocks')
    expect(found).toMatchObject([
      { detail: expect.stringMatching(detail), fix: expect.stringMatching(/release's values/) },
    ])
  })

  test('allows values that need native routing on the way there, and warns about the network between the nodes', () => {
    const facts = routedFacts('tunnel')
    facts.kube.cilium.chart = {
      by: 'helm',
      version: '1.17.6',
      values: someValues('tunnel', { loadBalancer: { mode: 'dsr' } }),
    }
    expect(problems(judged(facts, 'native'))).toMatchObject([
      { level: 'warns', detail: expect.stringMatching(/Clouds drop packets with pod addresses/) },
    ])
  })

  test('blocks because agents before 1.17 do not change the MTU of running pods', () => {
    const facts = routedFacts('native')
    expect(problems(judged(facts, 'tunnel'))).toEqual([])
    facts.kube.cilium.chart = { by: 'helm', version: '1.16.8', values: someValues('native') }
    expect(problems(judged(facts, 'tunnel'))).toMatchObject([{ accept: ['large-packets-lost'] }])
    facts.kube.cilium.chart.version = null
    expect(levels(problems(judged(facts, 'tunnel')))).toEqual(['warns'])
  })
})
