import { Socket } from 'node:net'
import { type Duplex, Readable } from 'node:stream'
import { Semaphore } from 'async-mutex'
import type { Client, ClientChannel } from 'ssh2'
import { FailedError, messageOf } from '../../base/errors.ts'
import { UnreachableError } from './errors.ts'
import { takePlace } from './limiter.ts'
import type { Ending } from './node.ts'

/*
 * Of 400 short commands, sshd refused none with 4 at once, three with 6, and 159 with 10. node-ssh reports a connection
 * that is lost in a command like a success without an exit code (measured with OpenSSH 9.2, ssh2 1.17.0, node-ssh
 * 13.2.1).
 */

/** sshd allows ten, but frees a place only some time after a session was closed. */
const sessionsAtOnce = 4
/** Beside those. A switch renews its lease while it asks for the decision, and a guard may be renewed just then. */
const urgentAtOnce = 3
const refusedRetryMs = 50
const forwardTimeoutMs = 10_000
export const keepaliveMs = 10_000
export const keepalivesUnanswered = 3

/** How a command line ended, with its output as bytes. */
export type RawOutcome = Ending & { stdout: Buffer; stderr: Buffer }

export interface ExecLimits {
  /** By when the command must have ended, in the time of performance.now(). */
  deadline: number
  maxOutputBytes: number
  isUrgent?: boolean
  /** Gets each piece of stderr, and may move the deadline. */
  onStderr?(chunk: Buffer): void
}

/**
 * An open SSH connection. Its commands go to ssh2 directly, because node-ssh reports a lost connection as a success. The
 * `error` listener stays: without one, a reset of an idle connection ends the process.
 */
export class Connection {
  readonly label: string
  private readonly client: Client
  private readonly socket: Duplex
  private readonly sessions = new Semaphore(sessionsAtOnce)
  private readonly urgentSessions = new Semaphore(urgentAtOnce)
  private readonly silence: NodeJS.Timeout
  private reason: string | null = null
  private readonly onLost = new Set<(reason: string) => void>()

  /** @param client logged in already, over `socket` */
  constructor(label: string, client: Client, socket: Duplex) {
    this.label = label
    this.client = client
    this.socket = socket
    client.on('error', (error: Error) => this.lose(`the connection was lost: ${error.message}`))
    client.on('end', () => this.lose('the server closed the connection'))
    client.on('close', () => this.lose('the connection was closed'))
    // Any byte is a sign of life. ssh2 counts only the answer to a keepalive, which may wait behind a large output.
    const silenceMs = keepaliveMs * (keepalivesUnanswered + 1)
    this.silence = setInterval(() => this.lose('the connection was lost: Keepalive timeout'), silenceMs)
    socket.on('data', () => this.reason === null && this.silence.refresh())
  }

  private lose(reason: string): void {
    if (this.reason !== null) return
    this.reason = reason
    clearInterval(this.silence)
    for (const listener of this.onLost) listener(reason)
    this.onLost.clear()
    // Otherwise the kernel goes on sending what it still holds: after a network stall, a command could arrive when the
    // operator has already resumed or rolled back.
    if (this.socket instanceof Socket) this.socket.resetAndDestroy()
    else this.socket.destroy()
  }

  /** Why the connection was lost; null while it is open. */
  get lost(): string | null {
    return this.reason
  }

  close(): void {
    this.lose('this program closed the connection')
  }

  /**
   * Runs one command line.
   * @throws FailedError when the output is larger than allowed
   */
  async exec(line: string, stdin: Uint8Array | Readable | undefined, limits: ExecLimits): Promise<RawOutcome> {
    const release = await takePlace(limits.isUrgent ? this.urgentSessions : this.sessions, leftMs(limits))
    if (!release) return neverSent('timed out while it waited for a free SSH session')
    try {
      const opened = await this.open(line, limits)
      if ('kind' in opened) {
        release()
        return opened
      }
      // A command that hangs keeps its session, and so its place.
      opened.closed.then(release, release)
      if (stdin instanceof Readable) stdin.pipe(opened.channel)
      else opened.channel.end(stdin)
      return await opened.outcome
    } catch (error) {
      release()
      throw error
    }
  }

  /** Opens a session and starts the command in it. Tries again while the server refuses more sessions. */
  private async open(line: string, limits: ExecLimits): Promise<RawOutcome | Session> {
    for (;;) {
      if (this.reason !== null) return neverSent(this.reason)
      const result = await this.openOnce(line, limits)
      if (!('refused' in result)) return result
      if (leftMs(limits) <= refusedRetryMs) return neverSent(`the server refused a session: ${result.refused}`)
      await new Promise((resolve) => setTimeout(resolve, refusedRetryMs))
    }
  }

  private openOnce(line: string, limits: ExecLimits): Promise<RawOutcome | Session | { refused: string }> {
    return new Promise((resolve) => {
      let answered = false
      const answer = (result: RawOutcome | Session | { refused: string }) => {
        clearTimeout(timer)
        this.onLost.delete(lost)
        if (!answered) resolve(result)
        else if ('channel' in result) {
          result.channel.close()
          result.outcome.catch(() => {})
        }
        answered = true
      }
      const timer = setTimeout(() => answer(unknown('timed out before the server opened a session')), leftMs(limits))
      const lost = (reason: string) => answer(unknown(reason))
      this.onLost.add(lost)
      try {
        this.client.exec(line, (error, channel) => {
          if (!error) return answer(this.watch(channel, limits))
          // With a `reason`, the session was refused and the command was not sent. Without one, it may have been.
          if ('reason' in error) return answer({ refused: error.message })
          if (this.reason !== null) return answer(unknown(this.reason))
          answer(unknown(`the server did not accept the command: ${error.message}`))
        })
      } catch (error) {
        // ssh2 throws only when the connection is lost.
        this.lose(messageOf(error))
        answer(neverSent(this.reason ?? ''))
      }
    })
  }

  /** Must run as soon as the session is open: its end may be in the same packet, and is reported only once. */
  private watch(channel: ClientChannel, limits: ExecLimits): Session {
    const closed = new Promise<void>((resolve) => channel.once('close', () => resolve()))
    return { channel, closed, outcome: this.outcomeOf(channel, limits) }
  }

  private outcomeOf(channel: ClientChannel, limits: ExecLimits): Promise<RawOutcome> {
    return new Promise((resolve, reject) => {
      const stdout = new Collector(limits.maxOutputBytes)
      const stderr = new Collector(limits.maxOutputBytes)
      let exit: { code: number | null; signal?: string } | undefined
      let over = false
      const end = (outcome: Ending | FailedError) => {
        if (over) return
        over = true
        clearTimeout(timer)
        this.onLost.delete(lost)
        if (outcome instanceof Error) reject(outcome)
        else resolve({ ...outcome, stdout: stdout.bytes(), stderr: stderr.bytes() })
      }
      const lost = (reason: string) => end({ kind: 'unknown', reason })
      const endWhenLate = (deadline: number): NodeJS.Timeout =>
        setTimeout(() => {
          if (limits.deadline > deadline) {
            timer = endWhenLate(limits.deadline)
            return
          }
          end({ kind: 'unknown', reason: 'timed out' })
          channel.close()
        }, leftMs(limits))
      let timer = endWhenLate(limits.deadline)
      this.onLost.add(lost)
      const collect = (collector: Collector, name: string) => (chunk: Buffer) => {
        if (over || collector.add(chunk)) return
        end(new FailedError(`the command was abandoned: it wrote more than ${limits.maxOutputBytes} bytes to ${name}`))
        channel.close()
      }
      channel.on('data', collect(stdout, 'stdout'))
      channel.stderr.on('data', (chunk: Buffer) => limits.onStderr?.(chunk))
      channel.stderr.on('data', collect(stderr, 'stderr'))
      channel.on('exit', (code: number | null, signal?: string) => {
        exit = { code, ...(signal === undefined ? {} : { signal }) }
      })
      channel.on('error', (error: Error) => end({ kind: 'unknown', reason: error.message }))
      channel.on('close', () => {
        if (exit && typeof exit.code === 'number') end({ kind: 'exited', code: exit.code })
        else if (exit?.signal !== undefined) end({ kind: 'signalled', signal: exit.signal })
        else end({ kind: 'unknown', reason: this.reason ?? 'the session was closed without an exit status' })
      })
    })
  }

  /** A byte stream to an address as the server sees it. */
  forward(host: string, port: number): Promise<Duplex> {
    return new Promise((resolve, reject) => {
      let settled = false
      const fail = (message: string) => {
        if (settled) return
        settled = true
        clearTimeout(timer)
        this.onLost.delete(fail)
        reject(new UnreachableError(`cannot connect from ${this.label} to ${host}:${port}: ${message}`))
      }
      const timer = setTimeout(() => fail(`no answer in ${forwardTimeoutMs / 1000} s`), forwardTimeoutMs)
      if (this.reason !== null) return fail(this.reason)
      this.onLost.add(fail)
      try {
        this.client.forwardOut('127.0.0.1', 0, host, port, (error, channel) => {
          if (error) return fail(error.message.replace('(SSH) Channel open failure: ', ''))
          if (settled) return channel.destroy()
          settled = true
          clearTimeout(timer)
          this.onLost.delete(fail)
          resolve(channel)
        })
      } catch (error) {
        this.lose(messageOf(error))
        fail(this.reason ?? '')
      }
    })
  }
}

interface Session {
  channel: ClientChannel
  closed: Promise<void>
  outcome: Promise<RawOutcome>
}

/**
 * Keeps the output as bytes: a character may be split between two packets. In one piece, because a server may send each byte in a
 * packet of its own.
 */
class Collector {
  private buffer = Buffer.alloc(0)
  private size = 0
  private readonly limit: number

  constructor(limit: number) {
    this.limit = limit
  }

  add(chunk: Buffer): boolean {
    const size = this.size + chunk.length
    if (size > this.limit) return false
    if (size > this.buffer.length) this.buffer = Buffer.concat([this.bytes()], Math.max(size, 2 * this.buffer.length))
    chunk.copy(this.buffer, this.size)
    this.size = size
    return true
  }

  bytes(): Buffer {
    return this.buffer.subarray(0, this.size)
  }
}

const nothing = Buffer.alloc(0)
const unknown = (reason: string): RawOutcome => ({ kind: 'unknown', reason, stdout: nothing, stderr: nothing })
const neverSent = (reason: string): RawOutcome => unknown(`${reason} (nothing was sent)`)
const leftMs = (limits: ExecLimits) => Math.max(0, limits.deadline - performance.now())
