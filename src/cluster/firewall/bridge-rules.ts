/** The rules of bridge tables that act on flannel's pods. Cilium's pods are on no bridge. Pure. */
import { isInCidr } from '../../model/facts/cidr.ts'
import type { NodeFacts } from '../../model/facts/facts.ts'
import { flannelBridge } from '../flannel/names.ts'
import { bridgeChainsOf } from './firewall.ts'
import { namesRange } from './idle-rules.ts'
import { elementsOf } from './nft-rule.ts'
import { type BaseChain, type Condition, type Field, hasName, reachedFrom, valuesOf } from './rules.ts'

/** For each bridge that a rule asks for or rules out: whether flannel's passes that test. */
const bridgeTests = (conditions: readonly Condition[]): { isMet: boolean; isNegated: boolean }[] =>
  valuesOf(conditions, 'assumed').flatMap((text) =>
    [...text.matchAll(/\b[io]br(?:idge)?name (!= )?(\{[^{}]*\}|"[^"]*")/g)].map(([, not, names = '']) => ({
      isMet: elementsOf(names).some((name) => hasName(name, flannelBridge)) === (not === undefined),
      isNegated: not !== undefined,
    })),
  )

/** The ends of a frame that are pods, if it passes flannel's bridge at this hook. A routed packet enters or leaves there. */
function podEndsAt({ hook }: BaseChain): Field[] {
  if (hook === 'forward') return ['in', 'source', 'out', 'destination']
  return hook === 'prerouting' || hook === 'input' ? ['in', 'source'] : ['out', 'destination']
}

/** A rule that drops counts unless its own words rule the pods out. A log or a mark counts if it names them. */
export function bridgeRulesForPods(node: NodeFacts, podRanges: readonly string[]): string[] {
  const mayBePod = (value: string) =>
    value.startsWith('veth') ||
    hasName(value, 'veth') ||
    podRanges.some((range) => isInCidr(value, range) || isInCidr(range, value))
  const sparesPods = (base: BaseChain, conditions: readonly Condition[]) =>
    bridgeTests(conditions).some(({ isMet }) => !isMet) ||
    conditions.some(
      ({ field, values, isNegated }) => podEndsAt(base).includes(field) && !isNegated && !values.some(mayBePod),
    )
  const namesPods = (conditions: readonly Condition[]) =>
    bridgeTests(conditions).some(({ isMet, isNegated }) => isMet && !isNegated) ||
    valuesOf(conditions, 'in', 'out').includes('veth*') ||
    namesRange(conditions, podRanges)
  const found = bridgeChainsOf(node).flatMap((base) =>
    reachedFrom(base).filter(({ rule: { action }, conditions }) =>
      action.kind === 'drop'
        ? namesPods(conditions) || !sparesPods(base, conditions)
        : action.kind === 'other' && namesPods(conditions),
    ),
  )
  return [...new Set(found.map(({ rule }) => rule.text))]
}
