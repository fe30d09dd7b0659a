import { z } from 'zod'

/** The state of kube-router's chains on a node at one time. */
export interface RejectSample {
  /** By the node's clock. */
  readonly atMs: number
  /** By rule set. A new value means that kube-router has rewritten its chains. */
  readonly generations: ReadonlyMap<string, string>
  /** Packets that a pod's chain has rejected so far. Key: `SET CHAIN`. A chain with a new name starts at zero. */
  readonly counters: ReadonlyMap<string, PodCount>
  /** On this version, even a policy that allows nothing has a rule in its chain. So an empty chain is a gap. */
  readonly emptyIsGap: boolean
  /** Key: `SET CHAIN`. */
  readonly gaps: ReadonlyMap<string, PodGap>
}

type PodCount = { readonly address: string; readonly count: number }
type PodGap = {
  readonly address: string
  readonly what: 'policy-chain-missing' | 'policy-chain-empty'
  /** It is a gap on every version. Otherwise only if `emptyIsGap`. */
  readonly certain: boolean
}

const setName = z.enum(['ip-nft', 'ip-legacy', 'ip6-nft', 'ip6-legacy'])
const chain = z.string().regex(/^KUBE-POD-FW-[A-Z2-7]{16}$/)
const podAddress = z.union([z.ipv4(), z.ipv6()])

const stateLine = z.union([
  z.tuple([z.literal('G'), setName, z.string().max(120)]),
  z.tuple([z.literal('R'), setName, chain, z.string().regex(/^\d{1,16}$/), podAddress]),
  z.tuple([z.literal('L'), setName]),
  z.tuple([z.enum(['M', 'D', 'E']), setName, chain, podAddress]),
])

/** @param given a state is null where it is that of the sample before */
export function parseSamples(given: readonly { atMs: number; state: string | null }[]): RejectSample[] {
  const samples: RejectSample[] = []
  for (const { atMs, state } of given) {
    const last = samples.at(-1)
    if (state !== null) samples.push(parseState(atMs, state.split('\n')))
    else if (last) samples.push({ ...last, atMs })
  }
  return samples
}

/** The lines of reject-counters.awk. */
function parseState(atMs: number, lines: readonly string[]): RejectSample {
  const generations = new Map<string, string>()
  const counters = new Map<string, PodCount>()
  const gaps = new Map<string, PodGap>()
  let emptyIsGap = false
  for (const line of lines) {
    const words = stateLine.safeParse(line.split(' ')).data
    if (!words) continue
    if (words[0] === 'G') generations.set(words[1], words[2])
    else if (words[0] === 'L') emptyIsGap = true
    else if (words[0] === 'R') {
      const [, set, name, count, address] = words
      counters.set(`${set} ${name}`, { address, count: Number(count) })
    } else {
      const [kind, set, name, address] = words
      gaps.set(`${set} ${name}`, {
        address,
        what: kind === 'M' ? 'policy-chain-missing' : 'policy-chain-empty',
        certain: kind !== 'E',
      })
    }
  }
  return { atMs, generations, counters, emptyIsGap, gaps }
}

/** What changed since the previous sample. */
export type Difference = ReturnType<typeof difference>

/**
 * Compares a sample with the previous one. null: it is the first, and nothing in it counts yet. A counter belongs to its chain:
 * each sync gives all chains new names and writes the whole table, so a new chain started at
 * zero. A counter that became smaller was reset because another program restored the table.
 */
export function difference(before: RejectSample | null, sample: RejectSample) {
  const increments = [...sample.counters].flatMap(([key, { address, count }]) => {
    const earlier = before?.counters.get(key)?.count ?? 0
    const added = before === null ? 0 : count >= earlier ? count - earlier : count
    return added > 0 ? [{ address, count: added }] : []
  })
  return {
    /** Packets rejected. Those counted between the previous sample and a reset are missing. */
    increments,
    reconciled:
      before !== null &&
      [...sample.generations].some(([set, generation]) => before.generations.get(set) !== generation),
    gaps: [...sample.gaps].flatMap(([key, gap]) => (before?.gaps.get(key)?.what === gap.what ? [] : [gap])),
  }
}
