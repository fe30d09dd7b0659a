/** Rules of iptables and nftables in one form, and what they do with the first packet of a connection. Pure. */
import { isInCidr } from '../../model/facts/cidr.ts'

export interface Packet {
  family: 'ipv4' | 'ipv6'
  protocol: string
  source: string
  destination: string
  port: string
  /** As the client sent them, before a Service was translated. */
  originalDestination: string
  originalPort: string
  /** Interfaces. Empty: the packet has none at this hook. */
  in: string
  out: string
  /** As conntrack has it, such as `new` and `dnat`. */
  state: readonly string[]
  destinationType: 'local' | 'unicast'
  /** What Kubernetes' own rules accept a packet for. */
  traits: readonly ('of-pod' | 'masqueraded')[]
  /** The conditions that are not understood, and that this packet is taken to meet. It meets no others. */
  assumed: readonly string[]
}
export type Field = keyof Packet

/** One of the values must fit. A range of ports is `1-9`, and a name may end with `*`. */
export interface Condition {
  field: Field
  values: readonly string[]
  isNegated: boolean
}

/** `other` goes on to the next rule, as a log or a mark does. */
export type Action = { kind: 'accept' | 'drop' | 'return' | 'other' } | { kind: 'jump' | 'goto'; chain: string }

export interface Rule {
  /** As the node prints it, with its table. */
  text: string
  conditions: readonly Condition[]
  action: Action
}

/** A chain that the kernel calls. */
export interface BaseChain {
  /** As a command names it. `program`: `nft`, or one such as `ip6tables-legacy`. */
  place: { program: string; table: string; chain: string }
  /** How many of Kubernetes' rules it begins with. */
  leading: number
  hook: string
  priority: number
  /** Only packets that meet them come here. */
  conditions: readonly Condition[]
  rules: readonly Rule[]
  /** null: it accepts what no rule decides. */
  policy: Rule | null
  /** The chains of its table, by name. */
  chains: ReadonlyMap<string, readonly Rule[]>
  /** FORWARD of the filter table that Kubernetes uses. */
  isSharedForward: boolean
}

export const is = (field: Field, values: readonly string[], isNegated = false): Condition => ({
  field,
  values,
  isNegated,
})

/** What these conditions ask of these fields, without what they rule out. */
export const valuesOf = (conditions: readonly Condition[], ...fields: Field[]): string[] =>
  conditions.flatMap(({ field, values, isNegated }) => (fields.includes(field) && !isNegated ? values : []))

/** For what every well-formed first packet meets, or none. */
export const always = (isMet: boolean): Condition => is('family', [], isMet)

/** Whether a SYN has, of the flags in `mask`, exactly those in `wanted`. */
export const synHas = (mask: string, wanted: string): boolean =>
  (/syn|all/i.test(mask) ? /^\(?syn\)?$/i : /^(none|0x0)$/i).test(wanted)

/** Whether the type of ICMP or ICMPv6 is that of a ping, which is the only kind of packet that begins a connection. */
export const isEchoRequest = (type: string): boolean => /^(8|128|echo-request|any)(\/0)?$/.test(type)

export function portRange(text: string): [first: number, last: number] {
  const [first = 0, last = first] = text.split('-').map(Number)
  return [first, last]
}

export const hasName = (pattern: string, name: string): boolean =>
  pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : name === pattern

function fits(field: Field, actual: string, value: string): boolean {
  if (field === 'source' || field === 'destination' || field === 'originalDestination') return isInCidr(actual, value)
  if (field !== 'port' && field !== 'originalPort') return hasName(value, actual)
  const [first, last] = portRange(value)
  return Number(actual) >= first && Number(actual) <= last
}

export function meets(packet: Packet, { field, values, isNegated }: Condition): boolean {
  const actual = packet[field]
  const isAmong = (one: string) => values.some((value) => fits(field, one, value))
  return (typeof actual === 'string' ? isAmong(actual) : actual.some(isAmong)) !== isNegated
}

export const meetsAll = (packet: Packet, conditions: readonly Condition[]): boolean =>
  conditions.every((one) => meets(packet, one))

/** nftables allows 16. */
const deepestJump = 32

/** The first rule that applies, and accepts or drops. null: the policy decides. */
function deciderOf(base: BaseChain, applies: (rule: Rule) => boolean): Rule | null {
  // A chain that has decided nothing would decide nothing again.
  const visited = new Set<string>()
  function decide(rules: readonly Rule[], depth: number): Rule | null {
    for (const rule of rules) {
      const { action } = rule
      if (action.kind === 'other' || !applies(rule)) continue
      if (!('chain' in action)) return action.kind === 'return' ? null : rule
      const isNew = !visited.has(action.chain) && depth < deepestJump
      visited.add(action.chain)
      const decided = isNew ? decide(base.chains.get(action.chain) ?? [], depth + 1) : null
      if (decided !== null || action.kind === 'goto') return decided
    }
    return null
  }
  return decide(base.rules, 0)
}

/** In the FORWARD that Kubernetes uses, flannel accepts the packets of pods before the policy. */
const policyForPods = ({ policy, isSharedForward }: BaseChain): Rule | null => (isSharedForward ? null : policy)

/** The rule or policy that drops or rejects a packet. null: it passes. */
export function dropperOf(base: BaseChain, packet: Packet): Rule | null {
  if (!meetsAll(packet, base.conditions)) return null
  const decided = deciderOf(base, ({ conditions }) => meetsAll(packet, conditions)) ?? policyForPods(base)
  return decided?.action.kind === 'drop' ? decided : null
}

/** Whether it drops the packets that meet no rule's conditions. */
export const deniesOthers = (base: BaseChain): boolean =>
  (deciderOf(base, ({ conditions }) => conditions.length === 0) ?? base.policy)?.action.kind === 'drop'

/** A rule, with its own conditions and those of the jumps that lead to it. */
export interface Reached {
  rule: Rule
  conditions: readonly Condition[]
}

const mostWaysToChain = 16

/** Every rule that a packet can come to, and the policy. */
export function reachedFrom(base: BaseChain): Reached[] {
  const entered = new Map<string, number>()
  const within = (rules: readonly Rule[], before: readonly Condition[], depth: number): Reached[] =>
    rules.flatMap((rule) => {
      const here = { rule, conditions: [...before, ...rule.conditions] }
      if (!('chain' in rule.action)) return here
      const { chain } = rule.action
      const times = entered.get(chain) ?? 0
      if (times >= mostWaysToChain || depth >= deepestJump) return here
      entered.set(chain, times + 1)
      return [here, ...within(base.chains.get(chain) ?? [], here.conditions, depth + 1)]
    })
  return within(base.rules.concat(policyForPods(base) ?? []), base.conditions, 0)
}
