import { readFileSync, writeFileSync } from 'node:fs'
import { type Document, parseDocument } from 'yaml'

export function editInventory({ inventoryFile }: { inventoryFile: string }, edit: (inventory: Document) => void): void {
  const inventory = parseDocument(readFileSync(inventoryFile, 'utf8'))
  edit(inventory)
  writeFileSync(inventoryFile, inventory.toString())
}

/** Adds to the inventory's list `accept`. */
export const accept = (owner: { inventoryFile: string }, ...names: string[]): void =>
  editInventory(owner, (inventory) =>
    inventory.set('accept', [...new Set([...(inventory.toJS().accept ?? []), ...names])]),
  )

/** For a rollback with `--yes` while etcd can spare no member. */
export const acceptLostQuorum = (place: { inventoryFile: string }): void => accept(place, 'quorum-lost-in-rollback')
