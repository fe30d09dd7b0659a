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

interface PodName {
  readonly namespace: string
  readonly pod: string
}
type PodCount = PodName & { readonly count: number }
type PodGap = PodName & {
  readonly what: 'policy-chain-missing' | 'policy-chain-empty'
  /** It is a gap on every version. Otherwise only if `emptyIsGap`. */
  readonly certain: boolean
}

/** The output of one run of sample-rejects.sh. Times by the node's clock. */
export interface Slice {
  beginMs: number
  /** null: the connection was lost before the end. */
  endMs: number | null
  /** When the next sample may be taken. */
  dueMs: number | null
  cpuMs: number
  samples: RejectSample[]
  /** Why samples failed, in the words of iptables-save. */
  failures: string[]
}

const epochMs = z.string().regex(/^\d{13}$/)
const milliseconds = z.string().regex(/^\d{1,9}$/)
const setName = z.enum(['ip-nft', 'ip-legacy', 'ip6-nft', 'ip6-legacy'])
const chain = z.string().regex(/^KUBE-POD-FW-[A-Z2-7]{16}$/)
// These names come from a rule's comment, which any program on the node may have written.
const objectName = z.string().regex(/^[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?$/)

const headLine = z.union([
  z.tuple([z.literal('begin'), epochMs]),
  z.tuple([z.literal('sample'), epochMs, milliseconds, z.enum(['new', 'same'])]),
  z.tuple([z.literal('failed'), epochMs, milliseconds, z.string().max(400)]),
  z.tuple([z.literal('end'), epochMs, epochMs]),
])
const stateLine = z.union([
  z.tuple([z.literal('G'), setName, z.string().max(120)]),
  z.tuple([z.literal('R'), setName, chain, z.string().regex(/^\d{1,16}$/), objectName, objectName]),
  z.tuple([z.literal('L'), setName]),
  z.tuple([z.enum(['M', 'D', 'E']), setName, chain, objectName, objectName]),
])

/** Reads the output of sample-rejects.sh, as far as it is complete. null: it did not even begin. */
export function parseSlice(text: string): Slice | null {
  // The text after the last line end is an incomplete line.
  const lines = text.split('\n').slice(0, -1)
  let slice: Slice | null = null
  for (let at = 0; at < lines.length; at++) {
    const head = headLine.safeParse((lines[at] ?? '').split(' ')).data
    if (head?.[0] === 'begin')
      slice ??= { beginMs: Number(head[1]), endMs: null, dueMs: null, cpuMs: 0, samples: [], failures: [] }
    if (!head || !slice) continue
    if (head[0] === 'end') {
      slice.endMs = Number(head[1])
      slice.dueMs = Number(head[2])
    } else if (head[0] === 'failed') {
      slice.cpuMs = Number(head[2])
      slice.failures.push(Buffer.from(head[3], 'base64').toString('utf8'))
    } else if (head[0] === 'sample') {
      const atMs = Number(head[1])
      const last = slice.samples.at(-1)
      if (head[3] === 'new') {
        const end = lines.indexOf('.', at + 1)
        if (end < 0) break
        slice.samples.push(parseState(atMs, lines.slice(at + 1, end)))
        at = end
      } else if (last) slice.samples.push({ ...last, atMs })
      slice.cpuMs = Number(head[2])
    }
  }
  return slice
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
      const [, set, name, count, namespace, pod] = words
      counters.set(`${set} ${name}`, { namespace, pod, count: Number(count) })
    } else {
      const [kind, set, name, namespace, pod] = words
      gaps.set(`${set} ${name}`, {
        namespace,
        pod,
        what: kind === 'M' ? 'policy-chain-missing' : 'policy-chain-empty',
        certain: kind !== 'E',
      })
    }
  }
  return { atMs, generations, counters, emptyIsGap, gaps }
}

/** What changed since the previous sample. */
export interface Difference {
  /** Packets rejected. Those counted between the previous sample and a reset are missing. */
  increments: readonly PodCount[]
  /** Whether kube-router has rewritten its chains. */
  reconciled: boolean
  gaps: readonly PodGap[]
}

/**
 * Compares a sample with the previous one. null: it is the first, and nothing in it counts yet. A counter belongs to its chain:
 * each sync gives all chains new names and writes the whole table, so a new chain started at
 * zero. A counter that became smaller was reset because another program restored the table.
 */
export function difference(before: RejectSample | null, sample: RejectSample): Difference {
  const increments = [...sample.counters].flatMap(([key, { namespace, pod, count }]) => {
    const earlier = before?.counters.get(key)?.count ?? 0
    const added = before === null ? 0 : count >= earlier ? count - earlier : count
    return added > 0 ? [{ namespace, pod, count: added }] : []
  })
  return {
    increments,
    reconciled:
      before !== null &&
      [...sample.generations].some(([set, generation]) => before.generations.get(set) !== generation),
    gaps: [...sample.gaps].flatMap(([key, gap]) => (before?.gaps.get(key)?.what === gap.what ? [] : [gap])),
  }
}
