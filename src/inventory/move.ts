/** The kind of move. The inventory says it with `cilium.podCidr`, and only this file reads that word. */

export type Move =
  /** Running pods keep their addresses, so Cilium takes the range that they have. */
  | { kind: 'in-place' }
  /** Every pod restarts, and gets an address from a new range. */
  | { kind: 'restart'; podCidr: string }

export const parseMove = (podCidr: string): Move =>
  podCidr === 'keep' ? { kind: 'in-place' } : { kind: 'restart', podCidr }

/** Cilium's settings hold both: people's runbooks read the key as it is written. */
export const withPodCidr = (podCidr: string): { podCidr: string; move: Move } => ({ podCidr, move: parseMove(podCidr) })
