/**
 * What the person accepts by name, under `flows.accept` in the inventory. A name is `CLIENT -> SERVER[:PORT]/PROTOCOL`, and outlives
 * pods. Pure.
 */

/** `*` stands for every client. */
export const isAccepted = (name: string, accepted: readonly string[]): boolean =>
  accepted.includes(name) || accepted.includes(name.replace(/^\S+/, '*'))

export const howToAccept = (names: readonly string[]): string =>
  `add to flows.accept in the inventory: ${[...new Set(names)].map((name) => `"${name}"`).join(', ')}`
