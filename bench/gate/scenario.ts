/** What a seed lets happen to a move, and when. Pure. */
import { between, oneOf } from '../../test/simulator/random.ts'

export const kinds = [
  'a node joins',
  'that node is deleted',
  'K3s restarts',
  'an agent is killed',
  'a firewall reloads',
  'the folder is lost',
] as const
export type Kind = (typeof kinds)[number]

export interface Strike {
  kind: Kind
  /** The checkpoint after which it comes, and how much later. */
  after: string
  delayMs: number
  /** For the kinds that choose a node: that of the probe's clients, or that of its servers. */
  side: 'here' | 'there'
}

/** Each is followed by a step that takes its time. The last leaves the restart of Cilium's agents to be struck. */
const places = [
  'origin-kept',
  'canary',
  'cilium-on-the-rest',
  'cilium-on-the-lifeboat',
  'room-for-flannel',
  'adopt',
  'proved',
  'switch',
  'trial',
  'commit-flags',
  'commit-servers',
  'commit-agents',
  'flannel-rules',
] as const

/** Every kind once, in the order in which they strike. */
export function scenarioOf(seed: number): Strike[] {
  const random = { random: seed * 7_919 }
  const strikes: (Strike & { at: number })[] = []
  for (const kind of kinds) {
    const earliest = {
      'that node is deleted': strikes[0]?.at,
      'an agent is killed': places.indexOf('room-for-flannel'),
    }[kind as string]
    const at = between(random, earliest ?? 0, places.length - 1)
    const side = oneOf<Strike['side']>(random, ['there', 'here'])
    strikes.push({ kind, at, after: places[at] ?? places[0], delayMs: between(random, 0, 8_000), side })
  }
  return strikes.toSorted((a, b) => a.at - b.at).map(({ at: _, ...strike }) => strike)
}
