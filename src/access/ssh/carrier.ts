import type { Duplex, Readable, Writable } from 'node:stream'
import type { Ending } from './node.ts'

/** node-ssh, or the person's own ssh program. Connection adds the limits, which are the same for both. */
export interface Carrier {
  /** `lose` is called when the connection is lost, perhaps more than once. */
  watch(lose: (reason: string) => void): void
  /**
   * Starts a command line in a new session.
   * @throws when the connection is lost. Nothing was sent then
   */
  start(line: string, answer: (started: Started) => void): void
  /**
   * Opens a byte stream to an address as the server sees it.
   * @throws as `start`
   */
  forward(host: string, port: number, answer: (opened: Duplex | Error) => void): void
  destroy(): void
}

/** `refused`: the command was not sent, and may be tried again. `failed`: it may have been sent. */
export type Started = Channel | { refused: string } | { failed: string }

/** A session in which a command has been started. */
export interface Channel {
  stdin: Writable
  stdout: Readable
  stderr: Readable
  close(): void
  onError(listener: (error: Error) => void): void
  /** After the last byte of output. */
  onClose(listener: () => void): void
  /** How the command ended, once the session is closed. null: nothing says so. */
  outcome(output: Output): RawOutcome | null
}

export interface Output {
  stdout: Buffer
  stderr: Buffer
}

/** How a command line ended, with its output as bytes. */
export type RawOutcome = Ending & Output

export const keepaliveMs = 10_000
export const keepalivesUnanswered = 3
/** For a server to answer, and with node-ssh also to let us in. */
export const handshakeMs = 10_000
