import type { Node, Nodes } from '../../access/ssh/node.ts'
import { onEach } from '../../access/ssh/on-each.ts'
import { mustRun, script } from '../../access/ssh/run.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { type Attempt, parseAttempts } from '../../traffic/probes/attempts.ts'
import type { ChosenPair } from '../../traffic/probes/candidates.ts'
import { finishProbe, type Pace, probeContinuously, probeFolder, stopProbe } from '../../traffic/probes/continuous.ts'
import type { Target } from '../../traffic/probes/pairs.ts'
import type { Series } from './evidence.ts'
import { claimWatch, removeWatch, type WatchOwner } from './watch-owner.ts'

const timeoutMs = 30_000
const pieceBytes = 4 * 1024 * 1024
const mostPieces = 32

export interface AttemptsOnNode {
  node: string
  attempts: Attempt[]
  /** Lines that could not be read. */
  broken: number
}

/** Tries connections on all nodes for a time. It goes on while this machine has no connection, and ends by itself. */
export function watchConnections(nodes: Nodes, watch: string, owner: WatchOwner, pace: Pace) {
  const offsets = new Map<string, number>()
  const started = new Set<string>()
  let ended = false

  async function readOn(node: Node): Promise<AttemptsOnNode> {
    const seen: AttemptsOnNode = { node: node.name, attempts: [], broken: 0 }
    // What is left comes with the next call.
    for (let pieces = 0; pieces < mostPieces; pieces++) {
      const offset = offsets.get(node.name) ?? 0
      const piece = await readPiece(node, watch, offset)
      // The last line may be incomplete.
      const whole = piece.slice(0, piece.lastIndexOf('\n') + 1)
      const { attempts, broken } = parseAttempts(whole)
      for (const attempt of attempts) seen.attempts.push(attempt)
      seen.broken += broken
      offsets.set(node.name, offset + Buffer.byteLength(whole))
      if (whole === '' || Buffer.byteLength(piece) < pieceBytes) break
    }
    return seen
  }

  return {
    /** Starts it, or tells the nodes where the pods are now. */
    async point(targets: ReadonlyMap<string, readonly Target[]>) {
      await Promise.all(
        nodes.names.map(async (name) => {
          const list = targets.get(name) ?? []
          if (list.length === 0 && !started.has(name)) return
          const node = nodes.get(name)
          if (!started.has(name)) await claimWatch(node, watch, owner)
          started.add(name)
          await probeContinuously(node, watch, list, pace)
        }),
      )
    },

    /** Attempts since the last call, by the nodes' clocks. If a node does not answer, its attempts come with a later call. */
    async read() {
      return (await onEach([...started], (name) => readOn(nodes.get(name)))).done
    },

    /**
     * Ends it after the attempts that have begun, returns what was not read yet, and removes it from the nodes. A second call does
     * nothing. `problems`: nodes that did not answer.
     */
    async end(): Promise<{ seen: AttemptsOnNode[]; problems: string[] }> {
      if (ended) return { seen: [], problems: [] }
      ended = true
      const { done, problems } = await onEach([...started], async (name) => {
        const node = nodes.get(name)
        await finishProbe(node, watch, pace)
        const seen = (await stopProbe(node, watch)) ? await readOn(node) : null
        await removeWatch(node, watch)
        return seen
      })
      return { seen: done.filter((one) => one !== null), problems }
    },
  }
}

const readScript = `[ ! -e "$1" ] || tail -c "+$2" -- "$1" | head -c "$3"`

/** Reads results from the byte `offset` on. '' at the end. The prober writes ASCII only. */
async function readPiece(node: Node, watch: string, offset: number): Promise<string> {
  const args = [`${probeFolder(watch)}/results`, String(offset + 1), String(pieceBytes)]
  const command = script('read-attempts', readScript, args)
  // The transport's own marks count as output.
  return (await mustRun(node, { ...command, mode: 'read', timeoutMs, maxOutputBytes: pieceBytes + 1024 })).stdout
}

/** Collects attempts by pair, with times by the operator's clock. */
export function collectAttempts(chosen: readonly ChosenPair[], facts: Facts) {
  const pairs = new Map<string, ChosenPair & Pick<Series, 'attempts'>>()
  const addresses = new Map<string, string>()
  const counts = { attempts: 0, failures: 0 }
  const withoutSource = new Set<string>()
  let broken = 0
  /** Adds the pairs that it does not know yet. */
  function include(more: readonly ChosenPair[]): void {
    for (const one of more) pairs.getOrInsert(one.id, { ...one, attempts: [] })
  }
  include(chosen)
  return {
    counts,
    include,
    /** Notes the address of each pair. */
    pointed(targets: ReadonlyMap<string, readonly Target[]>) {
      for (const { id, address } of [...targets.values()].flat()) addresses.set(id, address)
    },
    /** Returns whether a source has moved: its network namespace no longer exists. */
    add(seen: readonly AttemptsOnNode[]): boolean {
      let hasMoved = false
      for (const one of seen) {
        const offsetMs = facts.nodes[one.node]?.host.clockOffsetMs ?? 0
        broken += one.broken
        for (const { id, atMs, durationMs, outcome, firstByteMs } of one.attempts) {
          if (outcome === 'no-netns') {
            hasMoved = true
            withoutSource.add(id)
            continue
          }
          pairs.get(id)?.attempts.push([atMs - offsetMs, durationMs, outcome, firstByteMs])
          counts.attempts++
          if (outcome !== 'ok' && pairs.get(id)?.allowed !== false) counts.failures++
        }
      }
      return hasMoved
    },
    /** @param sourcesSeen by Pair.id: the source address that the other end reported */
    series(sourcesSeen: ReadonlyMap<string, string>): Series[] {
      return [...pairs.values()].flatMap((one) => {
        const address = addresses.get(one.id)
        if (address === undefined) return []
        const list = one.attempts.toSorted(([a], [b]) => a - b)
        return [{ ...one, address, attempts: list, sourceSeen: sourcesSeen.get(one.id) ?? null }]
      })
    },
    problems(): string[] {
      const lost = [...pairs.keys()].filter((id) => !addresses.has(id))
      return [
        ...(lost.length === 0
          ? []
          : [`${lost.join(', ')}: not tried, because the source or the destination does not exist`]),
        ...(withoutSource.size === 0
          ? []
          : [`${[...withoutSource].join(', ')}: not tried while the source did not exist`]),
        ...(broken === 0 ? [] : [`${broken} results of the probe could not be read`]),
      ]
    },
  }
}
