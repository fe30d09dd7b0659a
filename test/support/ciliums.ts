/** The ways in which a Cilium reads ipBlocks. */
import { ciliumOf } from '../../src/cluster/policies/enforcers.ts'
import { withPodCidr } from '../../src/inventory/move.ts'
import { someFacts, someInventory } from './some-facts.ts'

/** With the chart's defaults: an ipBlock matches no pod and no node. */
export const plainCilium = ciliumOf(someFacts())

export const inPlaceWith = (version: string, modes: string[], values = {}) => ({
  ...someInventory.cilium,
  version,
  ...withPodCidr('keep'),
  values: { policyCIDRMatchMode: modes, ...values },
})

export const allModes = inPlaceWith('1.20.6', ['pods', 'nodes'])
/** All that this release has. It does not take 0.0.0.0/0 for the nodes. */
export const nodesOnly = inPlaceWith('1.19.6', ['nodes'])
export const noMode = inPlaceWith('1.20.6', [])
