/** A table, as `nft -s -y list table` prints it, as base chains. Pure. */
import { elementsOf, rulesOfNft, type Sets } from './nft-rule.ts'
import { type BaseChain, is } from './rules.ts'

interface Block {
  kind: string
  name: string
  lines: string[]
}

function blocksOf(listing: string): Block[] {
  const blocks: Block[] = []
  for (const line of listing.split('\n')) {
    const [, kind, name] = /^\t(\w+) (.+) \{$/.exec(line) ?? []
    if (kind && name) blocks.push({ kind, name, lines: [] })
    else if (line.startsWith('\t\t')) blocks.at(-1)?.lines.push(line.trim())
  }
  return blocks
}

/** A set without elements is missing: it was too long to read, or something fills it later. */
const setsOf = (blocks: readonly Block[]): Sets =>
  new Map(
    blocks.flatMap(({ name, lines }) => {
      const at = lines.findIndex((line) => line.startsWith('elements = '))
      return at < 0 ? [] : [[`@${name}`, elementsOf(lines.slice(at).join(' ').replace('elements = ', ''))]]
    }),
  )

const header = /^type \w+ hook (\w+) (?:devices? (?:= )?(\{[^{}]*\}|\S+) )?priority (-?\d+);(?: policy (\w+);)?/

/**
 * @param table such as `inet filter`
 * @returns null: its form is not understood, as that of a chain inside a rule
 */
export function chainsOfNft(table: string, listing: string): BaseChain[] | null {
  const [family] = table.split(' ')
  if (family === 'arp' || /^\tflags .*dormant/m.test(listing)) return []
  const blocks = blocksOf(listing)
  const [sets, own] = [setsOf(blocks), blocks.filter(({ kind }) => kind === 'chain')]
  const isOdd = (line: string) => line.endsWith('{') || (line.startsWith('type ') && !header.test(line))
  if (own.some(({ lines }) => lines.some(isOdd))) return null
  const chains = new Map(
    own.map(({ name, lines }) => [
      name,
      lines
        .filter((line) => !/^(type|comment) /.test(line))
        .flatMap((line) => rulesOfNft(line, `nft ${table} ${name}`, sets)),
    ]),
  )
  return own.flatMap(({ name, lines }): BaseChain[] => {
    const [, hook, devices, priority, policy] = header.exec(lines.find((line) => header.test(line)) ?? '') ?? []
    if (hook === undefined) return []
    const text = `nft ${table} ${name}: policy drop`
    return [
      {
        place: { program: 'nft', table, chain: name },
        leading: 0,
        hook,
        priority: Number(priority),
        conditions: [
          ...(family === 'ip' || family === 'ip6' ? [is('family', [family === 'ip' ? 'ipv4' : 'ipv6'])] : []),
          ...(devices === undefined ? [] : [is(hook === 'egress' ? 'out' : 'in', elementsOf(devices))]),
        ],
        rules: chains.get(name) ?? [],
        policy: policy === 'drop' ? { text, conditions: [], action: { kind: 'drop' } } : null,
        chains,
        isSharedForward: false,
      },
    ]
  })
}
