import { readFileSync, writeFileSync } from 'node:fs'
import { type Document, parseDocument } from 'yaml'

export function editInventory({ inventoryFile }: { inventoryFile: string }, edit: (inventory: Document) => void): void {
  const inventory = parseDocument(readFileSync(inventoryFile, 'utf8'))
  edit(inventory)
  writeFileSync(inventoryFile, inventory.toString())
}
