import ipaddr from 'ipaddr.js'

type Range = [ipaddr.IPv4 | ipaddr.IPv6, number]

const known = new Map<string, Range | null>()

/** An address is a range of one. Remembered, because the same few thousand texts are compared again and again. */
const rangeOf = (text: string): Range | null => known.getOrInsertComputed(text, parse)

function parse(text: string): Range | null {
  // Without a slash, ipaddr.js throws and catches two errors, which takes long for 20,000 pods.
  if (text.includes('/') && ipaddr.isValidCIDR(text)) return ipaddr.parseCIDR(text)
  if (!ipaddr.isValid(text)) return null
  const address = ipaddr.process(text)
  return [address, address.kind() === 'ipv4' ? 32 : 128]
}

/** Whether an address or range lies in a range: 10.42.3.9 lies in 10.42.0.0/16. False if one of them is not valid. */
export function isInCidr(inner: string | null, cidr: string): boolean {
  const [small, large] = [inner === null ? null : rangeOf(inner), rangeOf(cidr)]
  if (small === null || large === null || small[0].kind() !== large[0].kind()) return false
  return small[1] >= large[1] && small[0].match(large)
}

const numberOf = (bytes: readonly number[]): bigint => bytes.reduce((sum, byte) => sum * 256n + BigInt(byte), 0n)

/** Finds the ranges that have an address, with one look-up for each length of prefix. */
export function rangeFinder(cidrs: readonly string[]): (address: string | null) => string[] {
  const prefixOf = ([address]: Range, length: number): string => {
    const bytes = address.toByteArray()
    return `${bytes.length} ${length} ${numberOf(bytes) >> BigInt(bytes.length * 8 - length)}`
  }
  const all = cidrs.flatMap((cidr) => {
    const range = rangeOf(cidr)
    return range === null ? [] : { cidr, length: range[1], prefix: prefixOf(range, range[1]) }
  })
  const [index, lengths] = [Map.groupBy(all, ({ prefix }) => prefix), [...new Set(all.map(({ length }) => length))]]
  return (address) => {
    const range = address === null ? null : rangeOf(address)
    if (range === null) return []
    const found = lengths.flatMap((length) => (length > range[1] ? [] : (index.get(prefixOf(range, length)) ?? [])))
    return found.map(({ cidr }) => cidr)
  }
}

/** The first address of a range, or with `blocks` 1 the one that follows its last. */
function startOf([address, length]: Range, blocks: bigint): string {
  const bytes = address.toByteArray()
  const hostBits = BigInt(bytes.length * 8 - length)
  const start = ((numberOf(bytes) >> hostBits) + blocks) << hostBits
  return ipaddr
    .fromByteArray(bytes.map((_, at) => Number((start >> BigInt(8 * (bytes.length - 1 - at))) & 255n)))
    .toString()
}

/** An address of a range that lies in none of the others: its first, if that is free. null: there is none. */
export function freeAddressIn(cidr: string, taken: readonly string[]): string | null {
  const range = rangeOf(cidr)
  if (range === null || taken.some((one) => isInCidr(cidr, one))) return null
  const inside = taken.filter((one) => isInCidr(one, cidr))
  const following = inside.map(rangeOf).flatMap((one) => (one === null ? [] : startOf(one, 1n)))
  const isFree = (address: string) => isInCidr(address, cidr) && !inside.some((one) => isInCidr(address, one))
  return [startOf(range, 0n), ...following].find(isFree) ?? null
}
