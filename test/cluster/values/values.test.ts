import { expect, test } from 'vitest'
import { ciliumImages } from '../../../src/cluster/values/images.ts'
import { ciliumValues, usesPortmap, valuesText } from '../../../src/cluster/values/values.ts'
import type { Facts } from '../../../src/model/facts/facts.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

/** The facts after Cilium was installed with these values. */
function installed(facts: Facts, values: object): Facts {
  const chart = { by: 'helm-chart-object' as const, version: '1.18.6', values: valuesText({ ...values }) }
  return { ...facts, kube: { ...facts.kube, cilium: { ...facts.kube.cilium, chart } } }
}

test('a pod with a host port that anyone creates during the run changes no value', () => {
  const facts = installed(someFacts(), ciliumValues(someInventory, someFacts(), 'beside'))
  const planned = ciliumValues(someInventory, facts, 'enforcing')
  expect(planned).toMatchObject({ cni: { chainingMode: 'portmap' } })
  for (const pod of facts.kube.pods) pod.hostPorts = [80]
  expect(ciliumValues(someInventory, facts, 'enforcing')).toEqual(planned)
})

test('an installed Cilium without the plugin stays without it: its nodes may not have the plugin', () => {
  expect(usesPortmap(installed(someFacts(), { cni: {} }), someInventory)).toBe(false)
  expect(usesPortmap(installed(someFacts(), {}), someInventory)).toBe(false)
})

test.each([
  ['as they are', {}, ['quay.io/cilium/cilium:v1.18.6', 'quay.io/cilium/operator-generic:v1.18.6']],
  [
    'from a registry of your own',
    {
      image: { repository: 'registry.home/cilium', useDigest: false },
      operator: { image: { repository: 'registry.home/operator', tag: 'v1.18.6-own', suffix: '-ci' } },
    },
    ['registry.home/cilium:v1.18.6', 'registry.home/operator-generic-ci:v1.18.6-own'],
  ],
  [
    'one whole name',
    { image: { override: 'registry.home/agent:1' } },
    ['registry.home/agent:1', 'quay.io/cilium/operator-generic:v1.18.6'],
  ],
])('the images that are pulled are those that the values name: %s', (_what, values, images) => {
  expect(ciliumImages({ ...someInventory.cilium, version: '1.18.6', values })).toEqual(images)
})
