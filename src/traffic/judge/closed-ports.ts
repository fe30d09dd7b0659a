/** Which ports that did not answer the operator's machine were meant to be closed. Pure. */

import { isDeepStrictEqual } from 'node:util'
import { flannelDatapath } from '../../cluster/firewall/datapath.ts'
import { closesAnything, closuresOf, type Firewall, firewallOf } from '../../cluster/firewall/firewall.ts'
import { toServedPort } from '../../cluster/firewall/passages.ts'
import { type ServedPort, servedPorts } from '../../cluster/firewall/served-ports.ts'
import { sidesOf } from '../../cluster/firewall/sides.ts'
import { policiesOf } from '../../cluster/policies/verdict.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { isAnswering } from '../probes/firewalled-ports.ts'
import { nodeAt } from '../probes/pairs.ts'
import type { Tried } from './paths.ts'
import type { Edit } from './verdict.ts'

/** Whether the rules of a node close a port to somebody. Each node's are read once. */
function ruleFinder(facts: Facts): (served: ServedPort, node: NodeFacts) => boolean {
  const datapath = flannelDatapath(facts)
  const firewalls = new Map<NodeFacts, Firewall>()
  return (served, node) => {
    const firewall = firewalls.getOrInsertComputed(node, firewallOf)
    return (
      closesAnything(firewall) &&
      sidesOf(facts, node, datapath.podRanges).some(
        (side) => closuresOf(firewall, toServedPort(side, served), datapath).length > 0,
      )
    )
  }
}

/** If nothing answered and no node has a rule, the record may be from a machine that had no route to them. */
const wasInReach = ({ doors = [], entrances = [], nodes }: Facts): boolean =>
  [...doors, ...entrances].some(({ outcome }) => outcome === 'open') ||
  Object.values(nodes).some((node) => closesAnything(firewallOf(node)))

/**
 * Judges an exposed port that was silent in the record. It was not meant to be closed if it had no ready pod, or policies that the owner
 * has changed since. One that failed from inside too, without a rule for it, was broken, and a run may repair it.
 * @returns null: it need not stay closed. `doubt`: why the record does not prove that it was closed
 */
export function closureFinder(
  before: Facts,
  now: Facts,
): (path: Tried<'north-south'>) => { doubt: Edit | null } | null {
  let served: ServedPort[] | undefined
  const hasRule = ruleFinder(before)
  return ({ address, port, hasRepeated }) => {
    served ??= servedPorts(before).filter(({ protocol }) => protocol === 'tcp')
    const node = nodeAt(before, address)
    const behind = served.find(
      (one) => one.port === port && (one.address ?? address) === address && (one.node ?? node) === node,
    )
    if (behind === undefined || !isAnswering(behind, node)) return null
    const failedInside = before.ways?.some(
      (one) => one.address === address && one.port === port && one.outcome !== 'ok',
    )
    const isRuled = Object.values(before.nodes).some((one) => (node ?? one.name) === one.name && hasRule(behind, one))
    const hasSamePolicies = behind.pods.every((pod) => {
      const [was = [], is] = [before, now].map(({ kube }) => policiesOf(kube.policies, pod, 'Ingress'))
      return was.length === 0 || isDeepStrictEqual(was, is)
    })
    if ((failedInside !== false && !isRuled) || !hasSamePolicies) return null
    if (isRuled) return { doubt: null }
    return { doubt: !wasInReach(before) ? { reason: 'out-of-reach' } : hasRepeated ? null : { reason: 'one-sample' } }
  }
}
