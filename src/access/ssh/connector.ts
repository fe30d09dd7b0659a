import { Semaphore } from 'async-mutex'
import { Connection } from './connection.ts'
import { DroppedEarly, Lacking, UnreachableError } from './errors.ts'
import { handshake } from './handshake.ts'
import { KeyRing } from './identities.ts'
import { hasHardwareKey } from './lacks.ts'
import { takePlace } from './limiter.ts'
import { OpenSshCarrier } from './openssh/carrier.ts'
import { type Helpers, logIn } from './openssh/login.ts'
import { Questions } from './openssh/questions.ts'
import type { Secrets } from './secrets.ts'
import type { SshClient } from './settings.ts'
import type { Endpoint } from './ssh-config.ts'

/** sshd begins to drop connections when ten have not logged in yet. */
const handshakesAtOnceByProxy = 8
/** Each node has its own sshd. So this limit only keeps this process from being too busy to log in within its time. */
const handshakesAtOnce = 32

/** Opens connections, if necessary through jump hosts. Nodes behind the same jump host share the connection to it. */
export class Connector {
  private readonly keys: KeyRing
  private readonly helpers: Helpers
  private readonly noteOnce: Helpers['note']
  private readonly handshakes = new Semaphore(handshakesAtOnce)
  /** ProxyCommands may all log in at one host. */
  private readonly handshakesByProxy = new Semaphore(handshakesAtOnceByProxy)
  private readonly hardwareKey = new Semaphore(1)
  private readonly jumpHosts = new Map<string, Promise<Connection>>()
  /** The labels of nodes and jump hosts that node-ssh could not log in to. */
  private readonly needOwnSsh = new Set<string>()

  constructor(secrets: Secrets, { note, noteOnce }: Record<'note' | 'noteOnce', Helpers['note']>) {
    this.noteOnce = noteOnce
    this.keys = new KeyRing(secrets)
    this.helpers = { questions: new Questions(secrets), note }
  }

  /**
   * Unless the inventory names a client: with node-ssh, and with the person's ssh if node-ssh lacks something.
   * @throws HostKeyError when the host's key is not the expected one
   * @throws UnreachableError when the host does not answer, or accepts none of our keys
   */
  async open(endpoint: Endpoint): Promise<Connection> {
    const isNeeded = [...endpoint.jumps, endpoint].some(({ label }) => this.needOwnSsh.has(label))
    try {
      return await this.openWith(endpoint.client ?? (isNeeded ? 'openssh' : 'node-ssh'), endpoint)
    } catch (error) {
      if (!(error instanceof Lacking)) throw error
      if (endpoint.client !== undefined || endpoint.own === undefined) throw error.failure
      this.needOwnSsh.add(error.label)
      this.noteOnce(
        `the built-in SSH client can't use ${error.message}, so migrate tries your ssh program. To always use your ssh program, set ssh.client: openssh in the inventory`,
      )
      return await this.openWith('openssh', endpoint)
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

  private async openWith(client: SshClient, endpoint: Endpoint): Promise<Connection> {
    for (let attempt = 1; ; attempt++) {
      try {
        const via = await this.through(client, endpoint.jumps)
        const open = () => this.openOnce(client, endpoint, via)
        return await (client === 'openssh' && hasHardwareKey(endpoint) ? this.hardwareKey.runExclusive(open) : open())
      } catch (error) {
        if (!(error instanceof DroppedEarly) || attempt === 4) throw error
        await new Promise((resolve) => setTimeout(resolve, attempt * (100 + Math.random() * 300)))
      }
    }
  }

  private async through(client: SshClient, jumps: readonly Endpoint[]): Promise<Connection | null> {
    const last = jumps.at(-1)
    if (!last) return null
    const id = [client, ...jumps.map((jump) => `${jump.user}@${jump.host}:${jump.port}`)].join(',')
    const known = this.jumpHosts.get(id)
    const connection = known && (await known.catch(() => null))
    if (connection?.lost === null) return connection
    // Another node may have reopened it in the meantime.
    const current = this.jumpHosts.get(id)
    if (current && current !== known) return current
    const opening = this.openWith(client, { ...last, jumps: jumps.slice(0, -1) })
    this.jumpHosts.set(id, opening)
    return opening
  }

  private async openOnce(client: SshClient, endpoint: Endpoint, via: Connection | null): Promise<Connection> {
    const release = await takePlace(endpoint.proxyCommand ? this.handshakesByProxy : this.handshakes, 120_000)
    if (!release) throw new UnreachableError(`${endpoint.label}: too many connections are being opened at once`)
    try {
      const carrier =
        client === 'openssh'
          ? await logIn(endpoint, via?.carrier instanceof OpenSshCarrier ? via.carrier : null, this.helpers)
          : await handshake(endpoint, this.keys, await via?.forward(endpoint.host, endpoint.port))
      return new Connection(endpoint.label, carrier)
    } finally {
      release()
    }
  }
}
