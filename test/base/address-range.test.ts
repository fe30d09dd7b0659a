import { expect, test } from 'vitest'
import { addressOf, parseAddressRange, withoutEdges } from '../../src/base/address-range.ts'

const shown = ({ first, last }) => `${addressOf(first)}-${addressOf(last)}`

test.each([
  ['192.0.2.240/28', '192.0.2.240-192.0.2.255'],
  ['192.0.2.9/32', '192.0.2.9-192.0.2.9'],
  ['192.0.2.9 - 192.0.3.1', '192.0.2.9-192.0.3.1'],
])('%s is %s', (text, range) => expect(shown(parseAddressRange(text))).toBe(range))

test.each([
  '',
  '192.0.2.9',
  '192.0.2.9-192.0.2.8',
  '192.0.2.1-9',
  '10.0.0.0/8',
  'fd00::/120',
  '1.1.1.1-1.1.1.2-1.1.1.3',
])('"%s" is no range', (text) => expect(parseAddressRange(text)).toBeNull())

test('addresses that end in .0 and .255 are cut out', () => {
  const cut = (text) => withoutEdges(parseAddressRange(text)).map(shown)
  expect(cut('192.0.2.250-192.0.3.4')).toEqual(['192.0.2.250-192.0.2.254', '192.0.3.1-192.0.3.4'])
  expect(cut('192.0.2.255-192.0.3.0')).toEqual([])
})
