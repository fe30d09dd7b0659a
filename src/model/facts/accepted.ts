/**
 * What the person accepts by name, under `accept` in the inventory. A name outlives pods. That of a connection is
 * `CLIENT -> SERVER[:PORT]/PROTOCOL`, and that of another harm is `HARM` or `HARM:OBJECT`. Pure.
 */

/** In the name of a connection, `*` stands for every client. */
export const isAccepted = (name: string, accepted: readonly string[]): boolean =>
  accepted.includes(name) || accepted.includes(name.replace(/^\S+(?= -> )/, '*'))

export const howToAccept = (names: readonly string[]): string =>
  `add to accept in the inventory: ${[...new Set(names)].map((name) => JSON.stringify(name)).join(', ')}`
