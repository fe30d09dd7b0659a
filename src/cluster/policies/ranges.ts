/** Whom the ipBlocks of a rule name under kube-router. Pure. */

import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { kubeRouter } from './enforcers.ts'
import { familiesOf } from './node-addresses.ts'
import { areOpen, blocksIn, type Direction, directions, type Policy, type Rule, rulesOf, typesOf } from './verdict.ts'

export interface PlacedRule {
  direction: Direction
  rule: Rule
}

export const placedRules = (policy: Policy): PlacedRule[] =>
  directions
    .filter((direction) => typesOf(policy.spec).includes(direction))
    .flatMap((direction) => rulesOf(policy, direction).map((rule) => ({ direction, rule })))

/** Whether kube-router lets this address in, or all of a range. */
export const isOpen = (rule: Rule, address: string): boolean =>
  areOpen(blocksIn(rule), (cidr) => isInCidr(address, cidr), kubeRouter)

export const podRanges = (facts: Facts): string[] =>
  familiesOf(facts).flatMap(({ kube }) => kube.nodes.flatMap(({ podCidr }) => podCidr ?? []))

/** A selector holds for IPv4 and IPv6 alike, so it says the same only if the ranges of both do. */
export function namesAllPods(facts: Facts, rule: Rule): boolean {
  const [ranges, exceptions] = [podRanges(facts), blocksIn(rule).flatMap(({ except }) => except)]
  const isWhole = (range: string) => isOpen(rule, range) && !exceptions.some((one) => isInCidr(one, range))
  return ranges.length > 0 && ranges.every(isWhole)
}
