/** The findings about the ways out of the cluster. Pure. */
import type { Finding } from '../../engine/model.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { isReached } from '../probes/egress.ts'
import { socketText } from '../probes/pairs.ts'
import { isBroken, type Judged } from './judge.ts'
import { edited, ifAny, intendedFindings } from './wording.ts'

type Egress = Judged<'egress'>

export const egressKept = about('ways-out', 'pods reach machines outside the cluster')

export const whyPodsOnly =
  "the machine may see a pod's address, and have no route back. If ipv4NativeRoutingCIDR contains the machine, set that Helm value to the pods' range. Otherwise check the node's rules for forwarding and masquerading"

/** A recorded flow matters more than the gateway that stands for all. */
const listed = (exits: readonly Egress[]): string =>
  firstFew(
    exits
      .toSorted((a, b) => Number(a.flow === undefined) - Number(b.flow === undefined))
      .map(({ flow, from, fromNode, address, port, outcome, result }) => {
        const how = result === 'untried' ? 'not tested' : outcome
        return flow
          ? `${flow} (${address}: ${how} on ${fromNode})`
          : `${from} -> ${socketText(address, port)} (${how} on ${fromNode})`
      }),
  )

export function egressFindings(exits: readonly Egress[]): Finding[] {
  const [lost, kept] = [exits.filter(isBroken), exits.filter(({ verdict }) => verdict === 'as-expected')]
  const unknown = exits.filter(({ verdict }) => verdict === 'unknown')
  const findings = [
    ...intendedFindings(egressKept, exits),
    ...ifAny(edited(exits, 'server-down'), (some) =>
      egressKept.unsure(`these machines answer neither pods nor nodes: ${listed(some)}`, 'check whether they are down'),
    ),
    ...ifAny(
      unknown.filter(({ result, control }) => result === 'silent' && isReached(control)),
      (some) =>
        egressKept.unsure(
          `pods do not reach these machines, although the nodes do, and no record shows that they did before: ${listed(some)}`,
          `if they should: ${whyPodsOnly}`,
        ),
    ),
    ...ifAny(
      unknown.filter(({ should, result }) => should === 'answer' && result === 'untried'),
      (some) =>
        egressKept.unsure(
          `no pod that the same policies select is left to try: ${listed(some)}`,
          'test these yourself',
        ),
    ),
  ]
  if (findings.length + lost.length > 0) return findings
  return [
    kept.length > 0
      ? egressKept.fine(`${kept.length} ways out of the cluster were tested, and all work`)
      : egressKept.notes(
          'no way out of the cluster was tested: no flow to a machine outside was recorded, and no private gateway or DNS server of a node answers TCP',
          'to test one, add it to probes.externalTargets in the inventory',
        ),
  ]
}
