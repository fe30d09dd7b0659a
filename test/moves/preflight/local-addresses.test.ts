import { expect, test } from 'vitest'
import { localAddressesReached } from '../../../src/moves/preflight/local-addresses.ts'
import { someFacts, someInventory } from '../../support/some-facts.ts'

test.each([
  ['all pods are ready', 0, {}, 'fine'],
  ["one node's pod is not ready", 1, {}, 'blocks'],
  ['the Service publishes that pod all the same', 1, { publishesUnready: 'theirs' }, 'fine'],
  ['no pod is ready, so that nothing answers today', 4, {}, 'fine'],
])('a Local Service with externalIPs, where %s', (_, unready, more, level) => {
  const facts = someFacts()
  const [selector, addresses] = [{ app: 'web' }, ['192.168.77.201']]
  facts.kube.pods = facts.kube.pods.map((pod, at) => ({ ...pod, labels: selector, ready: at >= unready }))
  facts.kube.services = [
    {
      namespace: 'shop',
      name: 'web',
      ports: [],
      selector,
      localOnly: true,
      addresses,
      externalIps: addresses,
      ...more,
    },
  ]
  expect(localAddressesReached(facts, someInventory.cilium)).toMatchObject([{ level }])
})
