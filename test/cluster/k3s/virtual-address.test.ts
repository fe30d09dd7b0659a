import { expect, test } from 'vitest'
import { virtualAddresses } from '../../../src/cluster/k3s/api-checks.ts'
import { virtualAddressKept } from '../../../src/cluster/k3s/virtual-address.ts'
import { someFacts } from '../../support/some-facts.ts'

function heldBy(...servers: string[]) {
  const facts = someFacts()
  for (const name of servers) facts.nodes[name].network.links[0].addresses.push('192.168.77.200/32')
  return facts
}
const details = (findings) => findings.map(({ detail }) => detail)
const both = expect.stringMatching(/^s1 and s3 have the address 192.168.77.200 at the same time/)

test('an address on two servers is one finding that names both', () => {
  expect(virtualAddresses(heldBy('s1'))).toMatchObject([{ level: 'fine' }])
  expect(details(virtualAddresses(heldBy('s1', 's3')))).toEqual([both])
})

test.each([
  [['s1'], ['s2', 's3'], 'blocks'],
  [['s1', 's3'], ['s2', 's3'], 'warns'],
  [['s1', 's3'], ['s2'], 'fine'],
  [['s1', 's3'], [], 'blocks'],
])('an address that was on %j, and is on %j after the run: %s', (before, now, level) => {
  expect(virtualAddressKept(heldBy(...before), heldBy(...now))).toMatchObject([{ level }])
})
