/** Rules that name the pods of one network, and have no copy for those of the other. Pure. */
import { isInCidr } from '../../model/facts/cidr.ts'
import { isNft } from './chain-commands.ts'
import type { Firewall } from './firewall.ts'
import { isOfFlannel } from './idle-rules.ts'
import type { Condition, Field, Reached, Rule } from './rules.ts'

/** The pods of one network, as a rule can name them. */
interface Pods {
  hasInterface(name: string): boolean
  ranges: readonly string[]
}

// lxcbr0 is LXC's.
const isOfCilium = (name: string): boolean => /^(lxc(?!br)|cilium(?!_wg))/.test(name)

const podSides: Partial<Record<Field, string>> = { source: 'from', in: 'from', destination: 'to', out: 'to' }
const deedOf = ({ action, text }: Rule) => (action.kind === 'other' ? text.split(' -j ')[1] : action.kind)
const isFamily = ({ field, values }: Condition): boolean => field === 'family' && values.length > 0
const isFor = (family: string, { conditions }: Reached): boolean =>
  conditions.filter(isFamily).every(({ values, isNegated }) => values.includes(family) !== isNegated)

/**
 * Rules for the former pods, unless a rule at the same hook does the same to the next ones, in each of their families. Those in the
 * FORWARD that Kubernetes uses have no effect with Cilium, and neither has one that accepts in a chain that drops nothing.
 */
function withoutCopy(chains: Firewall['chains'], former: Pods, next: Pods): Rule[] {
  const goes = (value: string) => former.hasInterface(value) || former.ranges.some((range) => isInCidr(value, range))
  const isKept = (value: string) =>
    next.hasInterface(value) || next.ranges.some((range) => isInCidr(value, range) || isInCidr(range, value))
  const names = (pods: typeof goes, { field, values }: Condition) => field in podSides && values.some(pods)
  const isLost = (one: Condition) => names(goes, one) && !names(isKept, one)
  const forAnyPod = (one: Condition) =>
    JSON.stringify(names(goes, one) || names(isKept, one) ? [podSides[one.field], one.isNegated] : one)
  const families = next.ranges.map((range) => (range.includes(':') ? 'ipv6' : 'ipv4'))
  const all = chains.flatMap((base) => base.reached.map((one) => ({ ...one, base })))
  const staying = all.filter(({ conditions }) => !conditions.some(isLost))
  const lost = all.filter((one) => {
    const { base, rule, conditions } = one
    const isAccepting = rule.action.kind === 'accept'
    if (!rule.conditions.some(isLost) || base.isSharedForward) return false
    if (isAccepting && !base.reached.some((other) => other.rule.action.kind === 'drop')) return false
    const own = new Set(conditions.map(forAnyPod))
    const copies = staying.filter(
      (other) =>
        // An accepting rule counts only in its own chain. Any other must name the pods, or a rule before it may accept them.
        (isAccepting
          ? other.base === base
          : other.base.hook === base.hook && other.conditions.some((condition) => names(isKept, condition))) &&
        deedOf(other.rule) === deedOf(rule) &&
        other.conditions.every((condition) => isFamily(condition) || own.has(forAnyPod(condition))),
    )
    return families.some((family) => isFor(family, one) && !copies.some((copy) => isFor(family, copy)))
  })
  return lost.map(({ rule }) => rule)
}

const textsOf = (rules: readonly Rule[]): string[] => [...new Set(rules.map(({ text }) => text))]

/**
 * For the way to Cilium, and only of nftables. Those that drop are judged by what opens.
 * @param gone flannel's pod ranges, if Cilium has others
 * @returns as `spare` those that only accept at the node's own ports, which have a check of their own
 */
export function nftRulesForFlannel(firewall: Firewall, gone: readonly string[], podRanges: readonly string[]) {
  const chains = firewall.chains.filter(isNft)
  const rulesIn = (some: typeof chains) =>
    withoutCopy(some, { hasInterface: isOfFlannel, ranges: gone }, { hasInterface: isOfCilium, ranges: podRanges })
  const all = rulesIn(chains).filter(({ action }) => action.kind !== 'drop')
  const beyondInput = rulesIn(chains.filter(({ hook }) => hook !== 'input'))
  const isSpare = (rule: Rule) => rule.action.kind === 'accept' && !beyondInput.includes(rule)
  return { lost: textsOf(all.filter((rule) => !isSpare(rule))), spare: textsOf(all.filter(isSpare)) }
}

/**
 * For the way to flannel.
 * @param gone Cilium's pod range, if it has its own
 */
export const rulesForCilium = (
  { chains }: Firewall,
  gone: string | undefined,
  podRanges: readonly string[],
): string[] =>
  textsOf(
    withoutCopy(
      chains,
      { hasInterface: isOfCilium, ranges: gone === undefined ? [] : [gone] },
      { hasInterface: isOfFlannel, ranges: podRanges },
    ),
  )
