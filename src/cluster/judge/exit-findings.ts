/** The findings about the ways out of the cluster. Pure. */
import type { Finding } from '../../engine/model.ts'
import { isReached } from '../probes/exits.ts'
import { socketText } from '../probes/pairs.ts'
import { about, firstFew } from '../steps/finding.ts'
import { isBroken, type Judged } from './judge.ts'
import { edited, ifAny, intendedFindings, orAccept } from './wording.ts'

type Exit = Judged<'exit'>

const check = about('ways-out', 'pods reach machines outside the cluster')

export const whyPodsOnly =
  "the machine may see a pod's address, and have no route back. If ipv4NativeRoutingCIDR contains the machine, set that Helm value to the pods' range. Otherwise check the node's rules for forwarding and masquerading"

/** A recorded flow matters more than the gateway that stands for all. */
const listed = (exits: readonly Exit[]): string =>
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

export function exitFindings(exits: readonly Exit[]): Finding[] {
  const [lost, kept] = [exits.filter(isBroken), exits.filter(({ verdict }) => verdict === 'as-expected')]
  const unknown = exits.filter(({ verdict }) => verdict === 'unknown')
  const findings = [
    ...ifAny(lost, (some) =>
      check.blocks(
        `pods no longer reach these machines, although the nodes do: ${listed(some)}`,
        `${whyPodsOnly}. ${orAccept(some)}`,
      ),
    ),
    ...intendedFindings(check, exits),
    ...ifAny(edited(exits, 'server-down'), (some) =>
      check.unsure(`these machines answer neither pods nor nodes: ${listed(some)}`, 'check whether they are down'),
    ),
    ...ifAny(
      unknown.filter(({ result, control }) => result === 'silent' && isReached(control)),
      (some) =>
        check.unsure(
          `pods do not reach these machines, although the nodes do, and no record shows that they did before: ${listed(some)}`,
          `if they should: ${whyPodsOnly}`,
        ),
    ),
    ...ifAny(
      unknown.filter(({ should, result }) => should === 'answer' && result === 'untried'),
      (some) =>
        check.unsure(`no pod that the same policies select is left to try: ${listed(some)}`, 'test these yourself'),
    ),
  ]
  if (findings.length > 0) return findings
  return [
    kept.length > 0
      ? check.fine(`${kept.length} ways out of the cluster were tested, and all work`)
      : check.notes(
          'no way out of the cluster was tested: no flow to a machine outside was recorded, and no private gateway or DNS server of a node answers TCP',
          'to test one, add it to probes.externalTargets in the inventory',
        ),
  ]
}
