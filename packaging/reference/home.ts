/** The cluster in examples/home, whose facts were saved from a real one. */
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { loadInventory } from '../../src/inventory/load.ts'
import type { Inventory } from '../../src/inventory/schema.ts'
import type { Facts } from '../../src/model/facts/facts.ts'

const home = (name: string): string => fileURLToPath(new URL(`../../examples/home/${name}`, import.meta.url))

export const inventory: Inventory = loadInventory(home('inventory.yaml'), { checkFiles: false })
export const facts: Facts = JSON.parse(readFileSync(home('facts.json'), 'utf8'))
