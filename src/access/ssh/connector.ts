import net from 'node:net'
import type { Duplex } from 'node:stream'
import { Semaphore } from 'async-mutex'
import { type Config, NodeSSH } from 'node-ssh'
import type { AuthHandlerMiddleware, KexAlgorithm, ServerHostKeyAlgorithm } from 'ssh2'
import { MigrateError, messageOf } from '../../base/errors.ts'
import { commandAsConnection } from '../../base/program.ts'
import { Connection, keepaliveMs } from './connection.ts'
import { type HostKeyError, UnreachableError } from './errors.ts'
import { hostKeyAlgorithms, hostKeyProblem, readExpectedKeys } from './host-keys.ts'
import { type KeyRing, noKey, offersFor, UnusableKeyError } from './identities.ts'
import { takePlace } from './limiter.ts'
import type { Endpoint } from './ssh-config.ts'

/** sshd begins to drop connections when ten have not logged in yet. */
const handshakesAtOnceByProxy = 8
/** Each node has its own sshd. So this limit only keeps this process from being too busy to log in within its time. */
const handshakesAtOnce = 32
/** Time for logging in. It does not run while the operator types a passphrase. */
const handshakeMs = 10_000

/** No SHA-1, and no group exchange, which can block this process for 20 s. */
const keyExchanges: KexAlgorithm[] = [
  'curve25519-sha256',
  'curve25519-sha256@libssh.org',
  'ecdh-sha2-nistp256',
  'ecdh-sha2-nistp384',
  'ecdh-sha2-nistp521',
  'diffie-hellman-group14-sha256',
  'diffie-hellman-group16-sha512',
  'diffie-hellman-group18-sha512',
]

/** The server closed the connection before it sent anything. sshd does that when many connect at once. */
class DroppedEarly extends UnreachableError {}

/** Opens connections, if necessary through jump hosts. Nodes behind the same jump host share the connection to it. */
export class Connector {
  private readonly keys: KeyRing
  private readonly handshakes = new Semaphore(handshakesAtOnce)
  /** ProxyCommands may all log in at one host. */
  private readonly handshakesByProxy = new Semaphore(handshakesAtOnceByProxy)
  private readonly jumpHosts = new Map<string, Promise<Connection>>()

  constructor(keys: KeyRing) {
    this.keys = keys
  }

  /**
   * @throws HostKeyError when the host's key is not the expected one
   * @throws UnreachableError when the host does not answer, or accepts none of our keys
   */
  async open(endpoint: Endpoint): Promise<Connection> {
    for (let attempt = 1; ; attempt++) {
      try {
        const via = await this.through(endpoint.jumps)
        return await this.openOnce(endpoint, via)
      } catch (error) {
        if (!(error instanceof DroppedEarly) || attempt === 4) throw error
        await new Promise((resolve) => setTimeout(resolve, attempt * (100 + Math.random() * 300)))
      }
    }
  }

  close(): void {
    for (const opening of this.jumpHosts.values())
      opening.then(
        (connection) => connection.close(),
        () => {},
      )
    this.jumpHosts.clear()
  }

  private async through(jumps: readonly Endpoint[]): Promise<Connection | null> {
    const last = jumps.at(-1)
    if (!last) return null
    const id = jumps.map((jump) => `${jump.user}@${jump.host}:${jump.port}`).join(',')
    const known = this.jumpHosts.get(id)
    const connection = known && (await known.catch(() => null))
    if (connection?.lost === null) return connection
    // Another node may have reopened it in the meantime.
    const current = this.jumpHosts.get(id)
    if (current && current !== known) return current
    const opening = this.open({ ...last, jumps: jumps.slice(0, -1) })
    this.jumpHosts.set(id, opening)
    return opening
  }

  private async openOnce(endpoint: Endpoint, via: Connection | null): Promise<Connection> {
    const release = await takePlace(endpoint.proxyCommand ? this.handshakesByProxy : this.handshakes, 120_000)
    if (!release) throw new UnreachableError(`${endpoint.label}: too many connections are being opened at once`)
    try {
      const sock = via ? await via.forward(endpoint.host, endpoint.port) : undefined
      return await handshake(endpoint, this.keys, sock)
    } finally {
      release()
    }
  }
}

/** @param channel through a jump host; else it connects directly */
async function handshake(endpoint: Endpoint, keys: KeyRing, channel: Duplex | undefined): Promise<Connection> {
  const expected = readExpectedKeys(endpoint)
  const offers = await offersFor(endpoint, keys)
  const where = `${endpoint.user}@${endpoint.host}:${endpoint.port}`
  const offered: string[] = []
  const unusable: string[] = []
  let hostKeyError: HostKeyError | null = null
  let keyError: unknown
  let connected = false

  const timer = stopwatch(handshakeMs, () => ssh.connection?.destroy())
  /** As ssh does: a key that cannot be used does not keep others from being tried. */
  const skipUnusable = (error: unknown): null => {
    if (!(error instanceof UnusableKeyError)) throw error
    unusable.push(error.message)
    return null
  }
  const authHandler: AuthHandlerMiddleware = (_left, _partial, next) => {
    const nextOffer = async () => {
      for (let offer = offers.shift(); offer; offer = offers.shift()) {
        timer.pause()
        const method = await offer.method().catch(skipUnusable).finally(timer.resume)
        if (!method) continue
        offered.push(offer.what)
        return next(method)
      }
      next(false as never)
    }
    nextOffer().catch((error: unknown) => {
      keyError = error
      next(false as never)
    })
  }

  // Without the delay of Nagle's algorithm: each small packet would wait 40 ms for an acknowledgement.
  const { host, port, proxyCommand } = endpoint
  const socket =
    channel ?? (proxyCommand ? commandAsConnection(proxyCommand) : net.connect({ host, port, noDelay: true }))
  const config: Config = {
    sock: socket as NonNullable<Config['sock']>,
    username: endpoint.user,
    algorithms: {
      kex: keyExchanges,
      serverHostKey: hostKeyAlgorithms(expected) as ServerHostKeyAlgorithm[],
    },
    hostVerifier: (key: Buffer) => {
      hostKeyError = hostKeyProblem(endpoint, expected, key)
      return hostKeyError === null
    },
    authHandler,
    readyTimeout: 0,
    keepaliveInterval: keepaliveMs,
    // Connection decides when the server has been silent for too long.
    keepaliveCountMax: Number.POSITIVE_INFINITY,
  }
  const ssh = new NodeSSH()
  const connecting = ssh.connect(config)
  const client = ssh.connection
  // It stays, because a failed handshake may report two errors. See Connection.
  client?.on('error', () => {})
  client?.on('connect', () => {
    connected = true
  })
  try {
    await connecting
    if (!client) throw new Error('the connection was closed as soon as it was open')
    return new Connection(endpoint.label, client, socket)
  } catch (error) {
    client?.destroy()
    if (hostKeyError !== null) throw hostKeyError
    if (keyError instanceof MigrateError) throw keyError
    const said = timer.expired ? `no answer in ${handshakeMs / 1000} s` : messageOf(error)
    const context = { host: endpoint.label, next: `try: ssh -v -p ${endpoint.port} ${endpoint.user}@${endpoint.host}` }
    if (isRefusal(error)) {
      const keysTried = offered.filter((what) => what !== noKey)
      const tried = [
        keysTried.length === 0 ? 'no key was found' : `offered: ${keysTried.join(', ')}`,
        ...unusable.map((why) => `not usable: ${why}`),
      ].join('; ')
      throw new UnreachableError(`${endpoint.label}: ${where} accepts none of your keys (${tried})`, context, keyError)
    }
    const early = (connected || channel) && !timer.expired && /before handshake|ECONNRESET/.test(said)
    const Kind = early ? DroppedEarly : UnreachableError
    const next = `${context.next}. If the node stays down, see docs/recovery.md#a-node-that-does-not-answer`
    throw new Kind(`${endpoint.label}: no connection to ${where}: ${said}`, { ...context, next })
  } finally {
    timer.stop()
  }
}

function isRefusal(error: unknown): boolean {
  return error instanceof Error && 'level' in error && error.level === 'client-authentication'
}

function stopwatch(ms: number, expire: () => void) {
  let leftMs = ms
  let since = 0
  let timer: NodeJS.Timeout | undefined
  const watch = {
    expired: false,
    pause() {
      clearTimeout(timer)
      leftMs -= performance.now() - since
    },
    resume() {
      since = performance.now()
      timer = setTimeout(() => {
        watch.expired = true
        expire()
      }, leftMs)
    },
    stop: () => clearTimeout(timer),
  }
  watch.resume()
  return watch
}
