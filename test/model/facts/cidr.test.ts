import { expect, test } from 'vitest'
import { isInCidr } from '../../../src/model/facts/cidr.ts'

test.each([
  ['10.42.3.9', '10.42.0.0/16', true],
  ['10.43.3.9', '10.42.0.0/16', false],
  ['::ffff:10.42.3.9', '10.42.0.0/16', true],
  ['fd00:42::9', 'fd00:42::/56', true],
  ['fd00:42::9', '10.42.0.0/16', false],
  ['10.42.3.9', '10.42.0.0', false],
  ['10.42.3.9', '10.42.3.9', true],
  ['10.42.3.0/24', '10.42.0.0/16', true],
  ['10.0.0.0/8', '10.42.0.0/16', false],
  ['web.shop.svc', '10.42.0.0/16', false],
  [null, '10.42.0.0/16', false],
])('%s in %s: %s, also the second time', (address, cidr, expected) => {
  expect([isInCidr(address, cidr), isInCidr(address, cidr)]).toEqual([expected, expected])
})
