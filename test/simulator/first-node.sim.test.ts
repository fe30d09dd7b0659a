/** The node on which a stage begins. */
import { expect, test } from 'vitest'
import { wavesOf } from '../../src/moves/stages/stage.ts'
import { planNow, prepare } from './base.ts'
import { inPlace } from './campaign.ts'

const { simulation, run } = await prepare({ ...inPlace, servers: 3, agents: 2 })
const wanted = {
  file: 'values.yaml',
  values: { envoy: { enabled: false }, extraArgs: ['--a'] },
  lines: {},
  release: {},
}
const named = { ...run.inventory, cilium: { ...run.inventory.cilium, wanted } }
const inventory = { ...named, isCanaryDefault: true }

const withPodsOn = (node: string) => {
  const pods = run.facts.kube.pods.map((pod) => ({ ...pod, node }))
  return { ...run.facts, kube: { ...run.facts.kube, pods } }
}
const order = (context) => wavesOf(context, {}).flatMap(({ nodes }) => nodes)

test.each([
  ['a1', 'a1 a2 s1 s2 s3'],
  ['a2', 'a2 a1 s1 s2 s3'],
  ['s2', 's2 a1 a2 s1 s3'],
  ['s3', 'a1 a2 s1 s2 s3'],
])('with all pods on %s, the order is %s', (node, expected) => {
  expect(order({ inventory, facts: withPodsOn(node) }).join(' ')).toBe(expected)
})

test('a canary that the user has named stays first', () => {
  expect(order({ inventory: named, facts: withPodsOn('a2') })[0]).toBe('a1')
})

test('a run that has begun keeps the order of its plan', async () => {
  const { plan } = await planNow(simulation, { ...named, canary: 's2' }, 'your-cilium', {})
  expect(order({ inventory, facts: withPodsOn('a2'), begun: plan })[0]).toBe('s2')
})
