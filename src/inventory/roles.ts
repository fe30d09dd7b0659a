import type { Inventory } from './schema.ts'

/** An only node is no canary: no other follows it. */
export const hasCanary = ({ nodes }: Inventory): boolean => nodes.length > 1

/** An only server is no lifeboat: there is no other one for it to help. */
export const hasLifeboat = ({ nodes }: Inventory): boolean => nodes.filter(({ role }) => role === 'server').length > 1

/** The node that gets Cilium first, as a sentence names it. */
export const canaryText = (inventory: Inventory): string =>
  hasCanary(inventory) ? `the canary ${inventory.canary}` : inventory.canary

/** The server that gets Cilium last, as a sentence names it. */
export const lifeboatText = (inventory: Inventory): string =>
  `the ${hasLifeboat(inventory) ? 'lifeboat' : 'server'} ${inventory.lifeboat}`
