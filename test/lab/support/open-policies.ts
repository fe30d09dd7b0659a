import type { Lab } from '../../../src/lab/lab.ts'
import { accept } from './edit-inventory.ts'
import { onNode, serverOf } from './lab-access.ts'

/** Accepts that each NetworkPolicy of the lab opens. */
export async function acceptOpenPolicies(lab: Lab, owner: { inventoryFile: string } = lab): Promise<void> {
  const { items } = JSON.parse(await onNode(lab, serverOf(lab), 'k3s kubectl get networkpolicies -A -o json'))
  accept(owner, ...items.map(({ metadata }) => `policy-opens:${metadata.namespace}/${metadata.name}`))
}
