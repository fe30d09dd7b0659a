import type { Duplex } from 'node:stream'

/** One command on a node, as separate arguments. The SSH transport quotes them (src/base/quote.ts). */
export interface Command {
  argv: readonly [string, ...string[]]
  /** `write`: it changes the node, or may. Refused while planning. */
  mode: 'read' | 'write'
  /** A string is sent as the bytes it was read from (text.ts). */
  stdin?: string | Uint8Array
  /** What a large stdin is, for the person who waits for it: "the nodes' program". Default: "data". */
  sends?: string
  /** From opening the SSH session to the last byte of output. Each piece of a large stdin restarts it (uplink.ts). */
  timeoutMs: number
  /** More output than this is an error, each for stdout and stderr. Default: 1 MiB. */
  maxOutputBytes?: number
  /** It does not wait for the node's other commands, which may take long. */
  isUrgent?: boolean
  /** It runs the nodes' program, which a node that lacks it gets first (../program/visit.ts). */
  needsProgram?: boolean
  /** For a command that tells on stderr how far it is: each word of that restarts `timeoutMs`. */
  progress?: Progress
}

export interface Progress {
  /** The limit for all of it. */
  mostMs: number
  /** What the command is doing, by the end of its stderr so far: "reading its routes". The output is the node's, so hostile. */
  doing(tail: string): string
}

/** A command that has not ended yet. */
export interface Awaited {
  node: string
  what: string
  waitedMs: number
}

/**
 * How a command ended, with its output (text.ts: no byte is lost).
 * `unknown`: the connection was lost or the command timed out. The command may have run, may still run, or may never have started.
 * Look at the node before you do anything else. `isClosedByUs`: by `reconnect`, so the node is not at fault.
 */
export type Outcome = Ending & { stdout: string; stderr: string; durationMs: number }
export type Ending =
  | { kind: 'exited'; code: number }
  | { kind: 'signalled'; signal: string }
  | { kind: 'unknown'; reason: string; isClosedByUs?: true }

/** One machine, as root: over SSH (ssh-node.ts), or simulated in tests. */
export interface Node {
  readonly name: string
  run(command: Command): Promise<Outcome>
  /** A byte stream to an address as the node sees it, such as the Kubernetes API on its loopback. */
  connect(host: string, port: number): Promise<Duplex>
  /** Closes the connection and opens a new one. This proves that the node can still be reached from outside. */
  reconnect(): Promise<void>
}

/** All nodes of a cluster by name. */
export interface Nodes {
  readonly names: readonly string[]
  /** @throws InputError for a name that is not in the inventory */
  get(name: string): Node
  /** For how long, in all, the nodes' program has been on its way to some node. */
  programSendingMs?(): number
  /** @param program whether the nodes' program stays on the nodes for the next command. Default: it goes */
  close(program?: 'stays' | 'goes'): Promise<void>
}
