import { type Duplex, Readable } from 'node:stream'
import { Semaphore } from 'async-mutex'
import { FailedError, messageOf } from '../../base/errors.ts'
import type { Carrier, Channel, RawOutcome } from './carrier.ts'
import { UnreachableError } from './errors.ts'
import { takePlace } from './limiter.ts'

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
    const opened = await this.open(line, limits)
    if ('kind' in opened) {
      release()
      return opened
    }
    // A command that hangs keeps its session, and so its place.
    void opened.closed.then(release)
    if (stdin instanceof Readable) stdin.pipe(opened.channel.stdin)
    else opened.channel.stdin.end(stdin)
    const outcome = await opened.outcome
    if (outcome instanceof Error) throw outcome
    return outcome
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

  private openOnce(line: string, limits: ExecLimits): Promise<Opened> {
    const late = () => unknown('timed out before the server opened a session')
    const { promise, settle } = this.awaiting<Opened>(limits, unknown, late)
    try {
      this.carrier.start(line, (started) => {
        if ('refused' in started) settle(started)
        else if ('failed' in started) settle(unknown(this.reason ?? started.failed))
        else if (!settle(this.watch(started, limits))) started.close()
      })
    } catch (error) {
      settle(neverSent(messageOf(error)))
      this.lose(messageOf(error))
    }
    return promise
  }

  /** Must run as soon as the session is open: its end may be in the same packet, and is reported only once. */
  private watch(channel: Channel, limits: ExecLimits): Session {
    const closed = new Promise<void>((resolve) => channel.onClose(resolve))
    const streams = { stdout: new Collector(limits.maxOutputBytes), stderr: new Collector(limits.maxOutputBytes) }
    const output = () => ({ stdout: streams.stdout.bytes(), stderr: streams.stderr.bytes() })
    const inDoubt = (reason: string) => ({ ...unknown(reason), ...output() })
    const late = () => {
      // After the outcome, which the end of the session would give otherwise.
      queueMicrotask(channel.close)
      return inDoubt('timed out')
    }
    const { promise, settle } = this.awaiting<RawOutcome | FailedError>(limits, inDoubt, late)
    channel.stderr.on('data', (chunk: Buffer) => limits.onStderr?.(chunk))
    for (const name of ['stdout', 'stderr'] as const)
      channel[name].on('data', (chunk: Buffer) => {
        if (streams[name].add(chunk)) return
        const tooMuch = `the command was abandoned: it wrote more than ${limits.maxOutputBytes} bytes to ${name}`
        if (settle(new FailedError(tooMuch))) channel.close()
      })
    channel.onError((error) => settle(inDoubt(error.message)))
    channel.onClose(() =>
      settle(channel.outcome(output()) ?? inDoubt(this.reason ?? 'the session was closed without an exit status')),
    )
    return { channel, closed, outcome: promise }
  }

  /** A byte stream to an address as the server sees it. */
  async forward(host: string, port: number): Promise<Duplex> {
    const failure = (why: string) =>
      new UnreachableError(`cannot connect from ${this.label} to ${host}:${port}: ${why}`)
    if (this.reason !== null) throw failure(this.reason)
    const late = () => failure(`no answer in ${forwardTimeoutMs / 1000} s`)
    const limit = { deadline: performance.now() + forwardTimeoutMs }
    const { promise, settle } = this.awaiting<Duplex | Error>(limit, failure, late)
    try {
      this.carrier.forward(host, port, (channel) => {
        if (channel instanceof Error) settle(failure(channel.message))
        else if (!settle(channel)) channel.destroy()
      })
    } catch (error) {
      this.lose(messageOf(error))
    }
    const opened = await promise
    if (opened instanceof Error) throw opened
    return opened
  }

  /**
   * A result that `settle` gives, unless the connection is lost first, or the deadline passes, which may move meanwhile.
   * `settle` returns false when it comes too late.
   */
  private awaiting<T>(limit: Deadline, ifLost: (reason: string) => T, ifLate: () => T) {
    const { promise, resolve } = Promise.withResolvers<T>()
    const settle = (result: T): boolean => {
      clearTimeout(timer)
      resolve(result)
      return this.onLost.delete(lost)
    }
    const lost = (reason: string) => settle(ifLost(reason))
    const endWhenLate = (deadline: number): NodeJS.Timeout =>
      setTimeout(() => {
        if (limit.deadline > deadline) timer = endWhenLate(limit.deadline)
        else settle(ifLate())
      }, leftMs(limit))
    let timer = endWhenLate(limit.deadline)
    this.onLost.add(lost)
    return { promise, settle }
  }
}

interface Session {
  channel: Channel
  closed: Promise<void>
  outcome: Promise<RawOutcome | FailedError>
}

type Opened = RawOutcome | Session | { refused: string }
type Deadline = Pick<ExecLimits, 'deadline'>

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
const leftMs = ({ deadline }: Deadline) => Math.max(0, deadline - performance.now())
