import { expect, test } from 'vitest'
import { foundInPlace, policy } from '../../runbooks/spoiled.ts'
import { keepInventory } from '../../support/kept-facts.ts'
import { onNetwork } from '../../support/on-network.ts'

test.each([
  ['vxlan', { cidr: '0.0.0.0/0', except: ['10.0.0.0/8'] }, 1],
  ['vxlan', { cidr: '10.42.0.0/16' }, 1],
  ['vxlan', { cidr: '0.0.0.0/0', except: ['192.168.0.0/16'] }, 0],
  ['host-gw', { cidr: '10.42.0.0/16' }, 0],
])('%s with the ipBlock %j: %d warnings of connections that hang', (backend, ipBlock, count) => {
  const facts = onNetwork(backend)
  policy({ podSelector: {}, egress: [{ to: [{ ipBlock }] }] })(facts)
  const found = foundInPlace(facts, keepInventory).filter(({ id }) => id === 'policies-stall-connections')
  expect(found).toMatchObject(Array(count).fill({ level: 'warns', detail: expect.stringContaining('shop/p') }))
})
