/** The findings about the ways out of the cluster. Pure. */
import type { Finding } from '../../engine/model.ts'
import { about, firstFew } from '../../model/steps/finding.ts'
import { isReached } from '../probes/egress.ts'
import { socketText } from '../probes/pairs.ts'
import { isBroken, type Judged } from './judge.ts'
import { edited, ifAny, intendedFindings } from './wording.ts'

type Exit = Judged<'exit'>

export const waysOut = about('ways-out', 'pods reach machines outside the cluster')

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
    ...intendedFindings(waysOut, exits),
    ...ifAny(edited(exits, 'server-down'), (some) =>
      waysOut.unsure(`these machines answer neither pods nor nodes: ${listed(some)}`, 'check whether they are down'),
    ),
    ...ifAny(
      unknown.filter(({ result, control }) => result === 'silent' && isReached(control)),
      (some) =>
        waysOut.unsure(
          `pods do not reach these machines, although the nodes do, and no record shows that they did before: ${listed(some)}`,
          `if they should: ${whyPodsOnly}`,
        ),
    ),
    ...ifAny(
      unknown.filter(({ should, result }) => should === 'answer' && result === 'untried'),
      (some) =>
        waysOut.unsure(`no pod that the same policies select is left to try: ${listed(some)}`, 'test these yourself'),
    ),
  ]
  if (findings.length + lost.length > 0) return findings
  return [
    kept.length > 0
      ? waysOut.fine(`${kept.length} ways out of the cluster were tested, and all work`)
      : waysOut.notes(
          'no way out of the cluster was tested: no flow to a machine outside was recorded, and no private gateway or DNS server of a node answers TCP',
          'to test one, add it to probes.externalTargets in the inventory',
        ),
  ]
}
