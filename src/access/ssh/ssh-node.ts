import type { Duplex } from 'node:stream'
import { FailedError } from '../../base/errors.ts'
import type { RawOutcome } from './carrier.ts'
import type { Connection, ExecLimits } from './connection.ts'
import type { Connector } from './connector.ts'
import { HostKeyError, UnreachableError } from './errors.ts'
import type { Awaited, Command, Node, Outcome } from './node.ts'
import { describeCommand } from './run.ts'
import type { Endpoint } from './ssh-config.ts'
import { asRoot, type Elevation, outputAfter, type SudoPasswords } from './sudo.ts'
import { bytesOf, textOf } from './text.ts'
import { type Uplink, Upload, uploadFromBytes } from './uplink.ts'

const defaultMaxOutputBytes = 1024 * 1024
const probeTimeoutMs = 15_000
/** A command that takes this long is named, again and again. */
const awaitedEveryMs = 15_000
const tailBytes = 200

/** What the nodes of a run share. */
interface Shared {
  connector: Connector
  passwords: SudoPasswords
  uplink: Uplink
  onAwaited?(awaited: Awaited): void
}

/** A node over SSH. It connects when it is first used. After a lost connection, the next use connects again. */
export class SshNode implements Node {
  readonly name: string
  private readonly resolve: () => Promise<Endpoint>
  private readonly shared: Shared
  private connecting: Promise<Connection> | null = null
  private elevation: Promise<Elevation> | null = null
  private refused: HostKeyError | null = null
  private closed = false
  private user = ''

  /** @param resolve called for every new connection, because the operator may have corrected the SSH configuration */
  constructor(name: string, resolve: () => Promise<Endpoint>, shared: Shared) {
    this.name = name
    this.resolve = resolve
    this.shared = shared
  }

  /**
   * Never runs a command twice: if the connection is lost, the outcome is `unknown`.
   * @throws UnreachableError, HostKeyError when there is no connection, so nothing was sent
   */
  async run(command: Command): Promise<Outcome> {
    const { stdin, sends = 'data' } = command
    if (stdin === undefined || stdin.length <= uploadFromBytes) return await this.runNow(command, null)
    // A node that is down, or a password that is being typed, takes no turn from the others.
    await this.elevationOn(await this.connection())
    const upload = new Upload(this.name, sends, typeof stdin === 'string' ? bytesOf(stdin) : stdin)
    const outcome = await this.shared.uplink.carry(upload, () => this.runNow(command, upload))
    return { ...outcome, stderr: upload.withoutReceipts(outcome.stderr) }
  }

  private async runNow(command: Command, upload: Upload | null): Promise<Outcome> {
    const connection = await this.connection()
    const elevation = await this.elevationOn(connection)
    // The time starts here, because the operator may have typed a password before.
    const start = performance.now()
    const { timeoutMs, progress, isUrgent = false, maxOutputBytes = defaultMaxOutputBytes } = command
    let tail = ''
    const limits: ExecLimits = {
      deadline: start + timeoutMs,
      maxOutputBytes,
      isUrgent,
      onStderr(chunk) {
        if (upload?.hear(chunk)) limits.deadline = performance.now() + timeoutMs
        if (progress === undefined) return
        tail = (tail + chunk.subarray(-tailBytes).toString('latin1')).slice(-tailBytes)
        limits.deadline = Math.min(performance.now() + timeoutMs, start + progress.mostMs)
      },
    }
    const reminder = setInterval(() => {
      // The uplink tells of that.
      if (upload !== null && upload.arrivedBytes < upload.bytes.length) return
      const what = progress?.doing(tail) ?? describeCommand(command)
      this.shared.onAwaited?.({ node: this.name, what, waitedMs: Math.round(performance.now() - start) })
    }, awaitedEveryMs)
    const { line, stdin, mark } = upload
      ? asRoot(upload.around(command.argv), undefined, elevation)
      : asRoot(command.argv, command.stdin, elevation)
    const raw = await connection
      .exec(line, upload?.begin(stdin) ?? stdin, limits)
      .catch((error: unknown) => {
        if (error instanceof FailedError) throw new FailedError(`${this.name}: ${error.message}`, { host: this.name })
        throw error
      })
      .finally(() => clearInterval(reminder))
    const { started, stdout, stderr } = outputAfter(mark, raw)
    if (!started && raw.kind === 'exited') throw this.didNotStart(raw)
    const durationMs = Math.round(performance.now() - start)
    const where = raw.kind === 'unknown' &&
      progress &&
      tail !== '' && { reason: `${raw.reason} while ${progress.doing(tail)}` }
    const cause = raw.kind === 'unknown' && connection.isClosedByUs && { isClosedByUs: true as const }
    return { ...raw, ...where, ...cause, stdout: textOf(stdout), stderr: textOf(stderr), durationMs }
  }

  async connect(host: string, port: number): Promise<Duplex> {
    const connection = await this.connection()
    return connection.forward(host, port)
  }

  async reconnect(): Promise<void> {
    this.drop()
    await this.connection()
  }

  close(): void {
    this.closed = true
    this.drop()
  }

  private drop(): void {
    this.connecting?.then(
      (connection) => connection.close(),
      () => {},
    )
    this.connecting = null
  }

  private async connection(): Promise<Connection> {
    if (this.refused) throw this.refused
    if (this.closed) throw new UnreachableError(`${this.name}: the run is over and its connections are closed`)
    const current = this.connecting
    if (current !== null) {
      const connection = await current.catch(() => null)
      if (connection && connection.lost === null) return connection
      if (this.connecting === current) this.connecting = null
    }
    this.connecting ??= this.open()
    return this.connecting
  }

  private async open(): Promise<Connection> {
    try {
      const endpoint = await this.resolve()
      this.user = endpoint.user
      return await this.shared.connector.open(endpoint)
    } catch (error) {
      // In this run, nothing more is sent to a host that showed a wrong key.
      if (error instanceof HostKeyError) this.refused = error
      throw error
    }
  }

  private elevationOn(connection: Connection): Promise<Elevation> {
    if (this.elevation !== null) return this.elevation
    const probing = this.probe(connection)
    this.elevation = probing
    probing.catch(() => {
      if (this.elevation === probing) this.elevation = null
    })
    return probing
  }

  private async probe(connection: Connection): Promise<Elevation> {
    const user = this.user
    if (user === 'root') return { kind: 'none' }
    const without = await this.attempt(connection, { kind: 'sudo' })
    if (without.started) return { kind: 'sudo' }
    // sudo: "a password is required". sudo-rs: "interactive authentication is required".
    if (!/password|authentication is required|terminal|askpass/i.test(without.said))
      throw new FailedError(`${this.name}: ${user} cannot become root: ${without.said || 'sudo gave no reason'}`, {
        host: this.name,
        next: `on ${this.name}, allow ${user} to use sudo. Or log in as root: set ssh.user in the inventory`,
      })
    const check = async (password: string) => (await this.attempt(connection, { kind: 'password', password })).started
    return { kind: 'password', password: await this.shared.passwords.obtain(user, this.name, check) }
  }

  /** Whether `true` runs as root this way. Only the password is on stdin, so that a wrong one costs one attempt and not three. */
  private async attempt(connection: Connection, elevation: Elevation): Promise<{ started: boolean; said: string }> {
    const { line, stdin, mark } = asRoot(['true'], undefined, elevation)
    const limits = { deadline: performance.now() + probeTimeoutMs, maxOutputBytes: 1024 * 1024 }
    const alone = elevation.kind === 'password' ? Buffer.from(`${elevation.password}\n`) : stdin
    const raw = await connection.exec(line, alone, limits)
    if (raw.kind === 'unknown')
      throw new UnreachableError(`${this.name}: cannot find out whether sudo works: ${raw.reason}`, {
        host: this.name,
      })
    return { started: outputAfter(mark, raw).started, said: raw.stderr.toString('utf8').trim().slice(-500) }
  }

  private didNotStart(raw: RawOutcome & { code: number }): FailedError {
    // The user's rights may have changed, so the next command tries sudo again.
    this.elevation = null
    const said = Buffer.concat([raw.stderr, raw.stdout]).toString('utf8').trim().slice(-500)
    return new FailedError(
      `${this.name}: the command did not run; the login shell or sudo refused it: ${said || `exit code ${raw.code}`}`,
      { host: this.name },
    )
  }
}
