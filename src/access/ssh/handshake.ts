import net from 'node:net'
import type { Duplex } from 'node:stream'
import ssh2, {
  type AuthHandlerMiddleware,
  type Client,
  type ConnectConfig,
  type KexAlgorithm,
  type ServerHostKeyAlgorithm,
} from 'ssh2'
import { MigrateError, messageOf } from '../../base/errors.ts'
import { commandAsConnection } from '../../base/program.ts'
import { type Carrier, handshakeMs, keepaliveMs } from './carrier.ts'
import { DroppedEarly, type HostKeyError, Lacking, UnreachableError } from './errors.ts'
import { hostKeyAlgorithms, hostKeyProblem, judge, readExpectedKeys } from './host-keys.ts'
import { type KeyRing, noKey, offersFor, UnusableKeyError } from './identities.ts'
import { keyForOwnSsh } from './lacks.ts'
import { nodeSshCarrier } from './node-ssh-carrier.ts'
import type { Endpoint } from './ssh-config.ts'
import { stopwatch } from './stopwatch.ts'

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

/**
 * Logs in with the built-in client, which the inventory calls `node-ssh`. That package is not used: it would bring its own
 * ssh2 1.x, and one copy of ssh2 refuses the keys and agents of another.
 * @param channel through a jump host; else it connects directly
 * @throws Lacking, HostKeyError, UnreachableError
 */
export async function handshake(endpoint: Endpoint, keys: KeyRing, channel: Duplex | undefined): Promise<Carrier> {
  const expected = readExpectedKeys(endpoint)
  const offers = await offersFor(endpoint, keys)
  const where = `${endpoint.user}@${endpoint.host}:${endpoint.port}`
  const offered: string[] = []
  const unusable: string[] = []
  let hostKeyError: HostKeyError | null = null
  let mayHaveCertificate = false
  let keyError: unknown
  let connected = false

  const client = new ssh2.Client()
  const timer = stopwatch(handshakeMs, () => client.destroy())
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
  const config: ConnectConfig = {
    sock: socket as NonNullable<ConnectConfig['sock']>,
    username: endpoint.user,
    algorithms: {
      kex: keyExchanges,
      serverHostKey: hostKeyAlgorithms(expected) as ServerHostKeyAlgorithm[],
    },
    hostVerifier: (key: Buffer) => {
      hostKeyError = hostKeyProblem(endpoint, expected, key)
      mayHaveCertificate = expected.ignoredAuthorities > 0 && judge(expected, key).kind === 'unknown'
      return hostKeyError === null
    },
    authHandler,
    readyTimeout: 0,
    keepaliveInterval: keepaliveMs,
    // The carrier decides when the server has been silent for too long.
    keepaliveCountMax: Number.POSITIVE_INFINITY,
  }
  client.on('connect', () => {
    connected = true
  })
  try {
    await logIn(client, config)
    return nodeSshCarrier(client, socket)
  } catch (error) {
    client.destroy()
    const orOwnSsh = (what: string | null, failure: unknown) =>
      what === null ? failure : new Lacking(endpoint.label, what, failure)
    if (hostKeyError !== null) throw orOwnSsh(mayHaveCertificate ? 'host certificates' : null, hostKeyError)
    if (keyError instanceof MigrateError) throw keyError
    const said = timer.expired ? `no answer in ${handshakeMs / 1000} s` : messageOf(error)
    const context = { host: endpoint.label, next: `try: ssh -v -p ${endpoint.port} ${endpoint.user}@${endpoint.host}` }
    if (isRefusal(error)) {
      const keysTried = offered.filter((what) => what !== noKey)
      const tried = [
        keysTried.length === 0 ? 'no key was found' : `offered: ${keysTried.join(', ')}`,
        ...unusable.map((why) => `not usable: ${why}`),
      ].join('; ')
      const message = `${endpoint.label}: ${where} accepts none of your keys (${tried})`
      throw orOwnSsh(await keyForOwnSsh(endpoint), new UnreachableError(message, context, keyError))
    }
    const early = (connected || channel) && !timer.expired && /before handshake|ECONNRESET/.test(said)
    const Kind = early ? DroppedEarly : UnreachableError
    const next = `${context.next}. If the node stays down, see docs/recovery.md#a-node-that-does-not-answer`
    const failure = new Kind(`${endpoint.label}: no connection to ${where}: ${said}`, { ...context, next })
    throw orOwnSsh(/^Handshake failed: no matching/.test(said) ? "the host's algorithms" : null, failure)
  } finally {
    timer.stop()
  }
}

function logIn(client: Client, config: ConnectConfig): Promise<void> {
  return new Promise((resolve, reject) => {
    // This listener stays, because a failed handshake may report two errors. See the carrier.
    client.on('error', reject)
    client.once('close', () => reject(new Error('No response from server')))
    client.once('ready', resolve)
    client.connect(config)
  })
}

function isRefusal(error: unknown): boolean {
  return error instanceof Error && 'level' in error && error.level === 'client-authentication'
}
