import { type Duplex, Readable } from 'node:stream'
import { Semaphore } from 'async-mutex'
import { FailedError, messageOf } from '../../base/errors.ts'
import type { Carrier, Channel, RawOutcome } from './carrier.ts'
import { UnreachableError } from './errors.ts'
import { takePlace } from './limiter.ts'
import type { Ending } from './node.ts'

// Of 400 short commands, sshd refused none with 4 at once, three with 6, and 159 with 10 (measured with OpenSSH 9.2).

/** sshd allows ten, but frees a place only some time after a session was closed. */
const sessionsAtOnce = 4
/** Beside those. A switch renews its lease while it asks for the decision, and a guard may be renewed just then. */
const urgentAtOnce = 3
const refusedRetryMs = 50
const forwardTimeoutMs = 10_000
const closedByUs = 'this program closed the connection'

export interface ExecLimits {
  /** By when the command must have ended, in the time of performance.now(). */
  deadline: number
  maxOutputBytes: number
  isUrgent?: boolean
  /** Gets each piece of stderr, and may move the deadline. */
  onStderr?(chunk: Buffer): void
}

/** An open SSH connection. */
export class Connection {
  readonly label: string
  readonly carrier: Carrier
  private readonly sessions = new Semaphore(sessionsAtOnce)
  private readonly urgentSessions = new Semaphore(urgentAtOnce)
  private reason: string | null = null
  private readonly onLost = new Set<(reason: string) => void>()

  constructor(label: string, carrier: Carrier) {
    this.label = label
    this.carrier = carrier
    carrier.watch((reason) => this.lose(reason))
  }

  private lose(reason: string): void {
    if (this.reason !== null) return
    this.reason = reason
    for (const listener of this.onLost) listener(reason)
    this.onLost.clear()
    this.carrier.destroy()
  }

  /** Why the connection was lost; null while it is open. */
  get lost(): string | null {
    return this.reason
  }

  get isClosedByUs(): boolean {
    return this.reason === closedByUs
  }

  close(): void {
    this.lose(closedByUs)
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
      if (stdin instanceof Readable) stdin.pipe(opened.channel.stdin)
      else opened.channel.stdin.end(stdin)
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
        this.carrier.start(line, (started) => {
          if ('refused' in started) answer(started)
          else answer('failed' in started ? unknown(this.reason ?? started.failed) : this.watch(started, limits))
        })
      } catch (error) {
        this.lose(messageOf(error))
        answer(neverSent(this.reason ?? ''))
      }
    })
  }

  /** Must run as soon as the session is open: its end may be in the same packet, and is reported only once. */
  private watch(channel: Channel, limits: ExecLimits): Session {
    const closed = new Promise<void>((resolve) => channel.onClose(resolve))
    return { channel, closed, outcome: this.outcomeOf(channel, limits) }
  }

  private outcomeOf(channel: Channel, limits: ExecLimits): Promise<RawOutcome> {
    return new Promise((resolve, reject) => {
      const stdout = new Collector(limits.maxOutputBytes)
      const stderr = new Collector(limits.maxOutputBytes)
      let over = false
      const end = (outcome: Ending | RawOutcome | FailedError) => {
        if (over) return
        over = true
        clearTimeout(timer)
        this.onLost.delete(lost)
        if (outcome instanceof Error) reject(outcome)
        else resolve({ stdout: stdout.bytes(), stderr: stderr.bytes(), ...outcome })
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
      channel.stdout.on('data', collect(stdout, 'stdout'))
      channel.stderr.on('data', (chunk: Buffer) => limits.onStderr?.(chunk))
      channel.stderr.on('data', collect(stderr, 'stderr'))
      channel.onError((error) => end({ kind: 'unknown', reason: error.message }))
      channel.onClose(() => {
        const outcome = channel.outcome({ stdout: stdout.bytes(), stderr: stderr.bytes() })
        end(outcome ?? { kind: 'unknown', reason: this.reason ?? 'the session was closed without an exit status' })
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
        this.carrier.forward(host, port, (channel) => {
          if (channel instanceof Error) return fail(channel.message)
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
  channel: Channel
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
