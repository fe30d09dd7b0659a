import { expect, test } from 'vitest'
import { isBlocking } from '../../../src/engine/model.ts'
import type { Handover } from '../../../src/moves/in-place/facts.ts'
import { allOnCilium, endpointsReady, tunnelsPassLargePackets } from '../../../src/moves/in-place/proof.ts'
import { trialFacts } from '../../support/kept-facts.ts'

/** s1 is the first node. */
function withS1(changed: Partial<Handover>) {
  const facts = trialFacts()
  Object.assign(facts.nodes.s1.handover ?? {}, changed)
  return facts
}

test('endpoints: an unready one blocks', () => {
  const facts = trialFacts()
  facts.nodes.s2.endpoints = [{ id: 1, pod: 'shop/web-1', ready: false, opened: [], shut: [] }]
  facts.nodes.s3.endpoints?.push({ id: 2, pod: null, ready: false, opened: [], shut: [] })
  expect(endpointsReady(facts).map(({ level, detail }) => `${level}: ${detail}`)).toEqual([
    'fine: 1 pods',
    'blocks: these endpoints are not ready: shop/web-1',
    'fine: 1 pods',
    'fine: 1 pods',
  ])
})

test('endpoints: a pod without one is counted, because the switch adopts it', () => {
  expect(endpointsReady(withS1({ bridged: ['lxc0123456789ab'] }))[0].level).toBe('fine')
  expect(endpointsReady(withS1({ bridged: ['lxc0123456789ab', 'veth01234567'] }))[0]).toMatchObject({
    level: 'fine',
    detail: expect.stringContaining('adopts 1 more'),
  })
})

test.each([
  [{ a: 'passed', b: 'passed' }, 'fine', false],
  [{ a: 'passed', b: 'stuck', c: 'unknown' }, 'blocks', true],
  [{ a: 'passed', b: 'unknown' }, 'unknown', false],
  [{}, 'unknown', false],
] as const)('tunnels %j: %s', (tunnels, level, stops) => {
  const [found] = tunnelsPassLargePackets(withS1({ tunnels }), 8473)
  expect([found.level, isBlocking(found)]).toEqual([level, stops])
})

test('a single node needs no tunnel', () => {
  const facts = trialFacts()
  expect(tunnelsPassLargePackets({ ...facts, nodes: { s1: facts.nodes.s1 } }, 8473)).toEqual([])
})

test.each([{ network: 'flannel' }, { network: null }, { decision: 'flannel' }] as const)(
  'no commit with %j',
  (changed) => {
    expect(allOnCilium(trialFacts()).level).toBe('fine')
    expect(allOnCilium(withS1(changed))).toMatchObject({
      level: 'blocks',
      detail: expect.stringMatching(/ of s1 use flannel$/),
    })
  },
)
