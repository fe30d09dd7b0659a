import ipaddr from 'ipaddr.js'

/** IPv4 addresses as numbers, both ends included. */
export interface AddressRange {
  first: number
  last: number
}

/** A /16. No network that answers ARP is larger. */
const mostAddresses = 65_536

function numberOf(address: string): number | null {
  if (!ipaddr.IPv4.isValidFourPartDecimal(address)) return null
  return ipaddr.IPv4.parse(address).octets.reduce((sum, octet) => sum * 256 + octet)
}

export const addressOf = (number: number): string => [24, 16, 8, 0].map((bits) => (number >>> bits) & 255).join('.')

function endsOf(text: string): string[] {
  if (!ipaddr.IPv4.isValidCIDRFourPartDecimal(text)) return text.split('-').map((end) => end.trim())
  return [ipaddr.IPv4.networkAddressFromCIDR(text), ipaddr.IPv4.broadcastAddressFromCIDR(text)].map(String)
}

/** `192.0.2.240/28` or `192.0.2.240-192.0.2.250`. null: anything else, also IPv6 and more than a /16. */
export function parseAddressRange(text: string): AddressRange | null {
  const [first = null, last = null, ...more] = endsOf(text).map(numberOf)
  if (first === null || last === null || more.length > 0) return null
  return first <= last && last - first < mostAddresses ? { first, last } : null
}

export function isInRanges(address: string, ranges: readonly AddressRange[]): boolean {
  const number = numberOf(address)
  return number !== null && ranges.some(({ first, last }) => first <= number && number <= last)
}

/** The range without the addresses that end in .0 or .255, which some routers drop. */
export function withoutEdges({ first, last }: AddressRange): AddressRange[] {
  const parts: AddressRange[] = []
  for (let start = first - (first % 256); start <= last; start += 256)
    parts.push({ first: Math.max(first, start + 1), last: Math.min(last, start + 254) })
  return parts.filter((part) => part.first <= part.last)
}
