import { expect, test } from 'vitest'
import { UnreachableError } from '../../src/access/ssh/errors.ts'
import { verifyAfterWatching } from '../../src/cli/verify.ts'
import type { Facts } from '../../src/model/facts/facts.ts'
import { someFacts, someInventory } from '../support/some-facts.ts'

const migrated = (): Facts => {
  const facts = someFacts()
  facts.kube.cilium.chart = { by: 'helm-chart-object', version: '1.17.6', values: '' }
  for (const node of Object.values(facts.nodes)) node.k3s.flags['flannel-backend'] = { value: 'none', from: 'file' }
  return facts
}
const before = { ...someFacts(), ways: [], reachability: [] }
async function verifyWith(readFacts: () => Promise<Facts>, known: Facts) {
  const read = async () => ({ ...(await readFacts()), reachability: [] })
  const reader = { read, problem: () => null }
  return (
    await verifyAfterWatching(someInventory, { runs: async () => [] }, reader, before, { ...known, reachability: [] })
  ).findings
}

test('a cluster that is not migrated has no checks of Cilium', async () => {
  expect(await verifyWith(async () => someFacts(), someFacts())).toMatchObject([{ id: 'pairs-kept', level: 'fine' }])
})

test('a node that does not answer is one more finding', async () => {
  const findings = await verifyWith(() => Promise.reject(new UnreachableError('s2: no route to host')), migrated())
  expect(findings.filter(({ level }) => level === 'unknown')).toMatchObject([
    {
      detail: 'not tested: s2: no route to host',
      fix: 'when the nodes and the API answer again, run migrate verify again',
    },
  ])
  const leftovers = findings.filter(({ title }) => title === 'nothing of flannel and kube-router is left')
  expect(leftovers.map(({ target, level }) => `${target} ${level}`)).toEqual([
    's1 blocks',
    's2 blocks',
    's3 blocks',
    'a1 blocks',
  ])
})

test('a bug is not reported as a finding', async () => {
  await expect(verifyWith(() => Promise.reject(new TypeError('a bug')), migrated())).rejects.toThrow(TypeError)
})

test.each([
  ['in one read, as when a Job starts', 'shut', [[4711], []], 'fine'],
  ['in another entry each time', 'shut', [[4711], [4712]], 'fine'],
  ['in another entry each time', 'opened', [[4711], [4712]], 'fine'],
  ['twice in one entry', 'shut', [[4711], [4711]], 'blocks'],
  ['twice in one entry', 'opened', [[0], [4712, 0]], 'blocks'],
])('the kernel differs from its agent %s: %s', async (_, kind, differing, level) => {
  const reads = differing.map((identities) => {
    const facts = migrated()
    facts.kube.cilium.agents = [{ name: 'cilium-a', node: 's1', ready: true, annotations: {} }]
    const entries = identities.map((identity) => ({ direction: 'egress', identity }))
    facts.nodes.s1.endpoints = [{ id: 7, pod: null, ready: true, opened: [], shut: [], [kind]: entries }]
    return facts
  })
  const findings = await verifyWith(async () => reads.shift(), migrated())
  expect(findings.filter(({ id }) => id === 'policy-maps')).toMatchObject([{ level }])
  expect(reads).toEqual([])
})

test.each([
  ['only in the second read', [true, false], 'fine'],
  ['only in the first read', [false, true], 'fine'],
  ['in both reads', [false, false], 'blocks'],
])('an endpoint is not ready %s', async (_, readiness, level) => {
  const reads = readiness.map((ready, at) => {
    const facts = migrated()
    facts.kube.cilium.agents = [{ name: 'cilium-a', node: 's1', ready: true, annotations: {} }]
    const shut = at === 0 ? [{ direction: 'egress', identity: 4711 }] : []
    facts.nodes.s1.endpoints = [{ id: 7, pod: null, ready, opened: [], shut }]
    return facts
  })
  const findings = await verifyWith(async () => reads.shift(), migrated())
  expect(findings.filter(({ id }) => id === 'policy-maps')).toMatchObject([{ level }])
  expect(reads).toEqual([])
})
