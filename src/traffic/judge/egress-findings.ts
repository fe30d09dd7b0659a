/** The findings about the ways out of the cluster. Pure. */
import type { Finding } from '../../engine/model.ts'
import { about } from '../../model/steps/finding.ts'
import { isReached } from '../probes/egress.ts'
import type { Judged } from './judge.ts'
import { pathsText } from './path-text.ts'
import { edited } from './wording.ts'

type Egress = Judged<'egress'>

export const egressKept = about('ways-out', 'pods reach machines outside the cluster')

export const whyPodsOnly =
  "the machine may see a pod's address, and have no route back. If ipv4NativeRoutingCIDR contains the machine, set that Helm value to the pods' range. Otherwise check the node's rules for forwarding and masquerading"

export function egressFindings(exits: readonly Egress[]): Finding[] {
  // A recorded flow matters more than the gateway that stands for all.
  const down = edited(exits, 'server-down').toSorted((a, b) => Number(!a.flow) - Number(!b.flow))
  if (down.length > 0)
    return [
      egressKept.unsure(
        `these machines answer neither pods nor nodes: ${pathsText(down)}`,
        'check whether they are down',
      ),
    ]
  if (exits.some(({ should, result, control }) => should === 'answer' || result === 'answers' || isReached(control)))
    return []
  return [
    egressKept.notes(
      'no way out of the cluster was tested: no flow to a machine outside was recorded, and no private gateway or DNS server of a node answers TCP',
      'to test one, add it to probes.externalTargets in the inventory',
    ),
  ]
}
