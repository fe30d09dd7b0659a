import { readFileSync, writeFileSync } from 'node:fs'
import { type Document, parseDocument } from 'yaml'

export function editInventory({ inventoryFile }: { inventoryFile: string }, edit: (inventory: Document) => void): void {
  const inventory = parseDocument(readFileSync(inventoryFile, 'utf8'))
  edit(inventory)
  writeFileSync(inventoryFile, inventory.toString())
}

/** For a rollback with `--yes` while etcd can spare no member. */
export const acceptLostQuorum = (place: { inventoryFile: string }): void =>
  editInventory(place, (inventory) => inventory.set('accept', ['quorum-lost-in-rollback']))
