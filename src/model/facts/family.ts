import type { Node } from '../../access/ssh/node.ts'
import type { NodeFacts, NodeFamily } from './facts.ts'
import type { Sections } from './sections.ts'

/** What a parser may need besides the node's answer. */
export interface About {
  /** The node's name and address in the inventory. */
  readonly node: string
  readonly address: string
  /** This machine's clock when the command was sent and when its answer had arrived. */
  readonly sentMs: number
  readonly answeredMs: number
  /** What this process has last read there. Never a prediction, and never from a file. */
  readonly sandboxes?: NodeFacts['sandboxes'] | undefined
}

/** One family of a node's facts: the script that reads it, and the parser of the script's answer. */
export interface Family<F> {
  /**
   * POSIX sh, always the same text. It runs after prelude.sh. All its output comes from
   * `emit NAME COMMAND...`. It must change nothing on the node. If it uses a variable `$k3s_…`, find-k3s.sh runs before it.
   */
  readonly script: string
  /** Pure. It may throw any error: the caller adds the names of node and family. */
  parse(sections: Sections, about: About): F
  /** Asks the nodes' program, where `parse` gives null. */
  ask?(node: Node): Promise<F>
}

/** What changes of a family while a step runs, where the rest is dear to read. The rest stays as it was last read. */
export interface Part<F extends NodeFamily> {
  readonly family: F
  /** As a family's. */
  readonly script: string
  update(before: NodeFacts[F], sections: Sections): NodeFacts[F]
}

/**
 * How far a node's clock is from this machine's, in ms (node minus this machine). The true offset lies between two bounds, which
 * are far apart on a slow connection. The smallest possible offset is returned, so that a delay does not look like a wrong clock.
 * @param node its clock at the beginning and at the end of the script
 */
export function clockOffsetMs(
  node: { readonly beginMs: number; readonly endMs: number },
  { sentMs, answeredMs }: Pick<About, 'sentMs' | 'answeredMs'>,
): number {
  const [atLeast, atMost] = [node.endMs - answeredMs, node.beginMs - sentMs]
  return Math.min(Math.max(0, atLeast), Math.max(atMost, atLeast))
}
