import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { InputError } from '../../src/base/errors.ts'
import type { Json } from '../../src/engine/json.ts'
import { isBlocking } from '../../src/engine/model.ts'
import { plan } from '../../src/engine/planner.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { runbookOf } from '../../src/run/chosen-runbook.ts'
import { route, routedFacts, someValues } from '../support/routed-facts.ts'
import { someInventory } from '../support/some-facts.ts'

const meta = { id: 'p', createdAt: '2026-11-22T10:00:00Z', toolVersion: '0', cluster: 'lab', inventoryDigest: 'd' }
const planned = (facts: Facts, params: Json) =>
  plan(runbookOf('routing-mode-change', someInventory), params, facts, meta)

function withAddresses(facts: Facts): Facts {
  for (const node of Object.values(facts.nodes))
    for (const link of node.network.links) if (link.name === 'eth0') link.addresses = [`${node.address}/24`]
  return facts
}

test('values first, with the agents held back; then one agent and all others, under guards; then the strategy', () => {
  const { steps, findings } = planned(withAddresses(routedFacts('tunnel')), { to: 'native' })
  expect(findings.filter(isBlocking)).toEqual([])
  const changes = steps.filter(({ kind, tasks }) => kind === 'change' && tasks.length > 0)
  expect(changes.map(({ stepId }) => stepId)).toEqual([
    'backup',
    'etcd-snapshot',
    'traffic-way-back',
    'measure',
    'quiet',
    'routing-agents-back',
    'routing-values',
    'routing-operator',
    'routing-agents-1',
    'routing-strategy',
    'unquiet',
    'measured',
  ])
  const after = (stepId: string) =>
    parse(changes.find((step) => step.stepId === stepId)?.tasks[0]?.rendering.diffs?.[0]?.after ?? '')
  expect(after('routing-values')).toMatchObject({ routingMode: 'native', updateStrategy: { type: 'OnDelete' } })
  expect(after('routing-strategy')).toEqual(parse(someValues('native')))
  const agents = changes.find(({ stepId }) => stepId === 'routing-agents-1')
  expect(agents?.guard?.targets).toEqual(['s1', 's2', 's3', 'a1'])
  expect(agents?.outage).toMatchObject({ what: 'pods on different nodes' })
  expect(agents?.waves).toEqual([1, 3])
  expect(changes.every(({ undo }) => undo !== undefined && !('impossible' in undo))).toBe(true)
})

test('back to the tunnel, what native routing needed goes, and only its open port blocks', () => {
  const facts = routedFacts('native')
  const { steps, findings } = planned(withAddresses(facts), { to: 'tunnel' })
  expect(findings.filter(isBlocking)).toMatchObject([{ accept: [expect.stringMatching(/^outside -> open:.*\/udp$/)] }])
  const strategy = steps.find(({ stepId }) => stepId === 'routing-strategy')
  expect(parse(strategy?.tasks[0]?.rendering.diffs?.[0]?.after ?? '')).toEqual(parse(someValues('tunnel')))
})

test('where every node routes so there is nothing to do; where one does not, all is done', () => {
  expect(planned(routedFacts('native'), { to: 'native' }).steps).toEqual([])
  expect(planned(routedFacts('tunnel'), { to: 'tunnel' }).steps).toEqual([])
  const facts = routedFacts('native')
  route(facts, 'a1', 'tunnel')
  const agents = planned(facts, { to: 'native' }).steps.find(({ stepId }) => stepId === 'routing-agents-1')
  expect(agents?.targets).toContain('a1')
})

test('there is no rolling change to ask for, and no change without a mode', () => {
  for (const params of [{}, { to: 'bgp' }, { to: 'native', rolling: true }, { order: 'staged' }])
    expect(() => planned(routedFacts('tunnel'), params)).toThrow(InputError)
  expect(() => planned(routedFacts('tunnel'), { to: 'native', rolling: true })).toThrow(/rolling/)
})

test('nodes in different segments cannot route natively: refused', () => {
  const facts = withAddresses(routedFacts('tunnel'))
  const far = facts.kube.nodes.find(({ name }) => name === 'a1')
  if (far) far.internalIp = '172.16.0.14'
  const blockers = planned(facts, { to: 'native' }).findings.filter(({ level }) => level === 'blocks')
  expect(blockers.map(({ title }) => title)).toContain('all nodes are in the same network segment')
})

test("a range of the owner's that lacks the pods is not replaced unasked", () => {
  const facts = withAddresses(routedFacts('tunnel'))
  facts.kube.cilium.chart.values += 'ipv4NativeRoutingCIDR: 192.168.0.0/16\n'
  const { findings } = planned(facts, { to: 'native' })
  expect(findings.filter(isBlocking)).toMatchObject([{ accept: ['value-dropped:ipv4NativeRoutingCIDR'] }])
})
