/** The moves from flannel to Cilium. `cilium.podCidr` says whether running pods move, or restart into a new range. */

import { InputError } from '../base/errors.ts'
import { withPodCidr } from '../inventory/move.ts'
import { inPlaceRunbook, restartingRunbook, valuesRunbook } from '../inventory/runbook-name.ts'
import { defaultPodCidr, type Inventory } from '../inventory/schema.ts'

const liveRunbook = 'k3s-flannel-to-cilium-live'

export const restartsPods = (runbook: string): boolean => runbook === restartingRunbook || runbook === liveRunbook

/** The move that an inventory asks for. */
export const moveOf = ({ cilium }: Inventory): string =>
  cilium.move.kind === 'in-place' ? inPlaceRunbook : restartingRunbook

export const defaultRunbookOf = (inventory: Inventory): string =>
  inventory.cilium.wanted === undefined ? moveOf(inventory) : valuesRunbook

/** @throws InputError when the runbook needs another kind of pod range than the inventory has */
export function refuseOtherRange(runbook: string, { cilium, file }: Inventory): void {
  if (cilium.move.kind === 'in-place' && restartsPods(runbook)) {
    throw new InputError(`${runbook} restarts pods into a new range, but ${file} has cilium.podCidr: keep`, {
      next: `Set an unused range in the inventory, such as cilium.podCidr: ${defaultPodCidr}. Or, to move without restarting pods: --runbook ${inPlaceRunbook}`,
    })
  }
  if (cilium.move.kind === 'restart' && runbook === inPlaceRunbook) {
    throw new InputError(
      `${runbook} keeps the pods' addresses, but ${file} gives Cilium the new range ${cilium.podCidr}`,
      {
        next: 'Set cilium.podCidr: keep in the inventory',
      },
    )
  }
}

/** What `plan --compare` shows, the best move first. Each inventory has the pod range that its move needs. */
export function movesToCompare(inventory: Inventory) {
  const withRange = (podCidr: string): Inventory => ({
    ...inventory,
    cilium: { ...inventory.cilium, ...withPodCidr(podCidr) },
  })
  const ownRange = inventory.cilium.move.kind === 'in-place' ? withRange(defaultPodCidr) : inventory
  return [
    { runbook: inPlaceRunbook, options: {}, inventory: withRange('keep') },
    { runbook: restartingRunbook, options: { order: 'staged' }, inventory: ownRange },
    { runbook: liveRunbook, options: { policies: 'open' }, inventory: ownRange },
    { runbook: liveRunbook, options: { policies: 'closed' }, inventory: ownRange },
  ]
}
