import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { Agent, buildConnector, DecoratorHandler, type Dispatcher } from 'undici'
import { messageOf } from '../../base/errors.ts'
import { countValues } from '../../base/nesting.ts'
import { UnreachableError } from '../ssh/errors.ts'
import { readFile } from '../ssh/files.ts'
import type { Node } from '../ssh/node.ts'
import { KubeUnreachableError, LargeAnswerError } from './errors.ts'

/** K3s writes it on every server, with an administrator's certificate. */
const kubeconfigPath = '/etc/rancher/k3s/k3s.yaml'

/** The certificates for a connection to the API, in PEM. */
export interface Credentials {
  ca: Buffer
  cert: Buffer
  key: Buffer
  /** Of the API on a server's loopback. */
  port: number
}

/** The way to the API: over SSH to the loopback of a server, beginning with the one that answered last. */
export interface Route {
  /** @throws KubeUnreachableError with the reason for each server */
  open(): Promise<{ stream: Duplex; credentials: Credentials }>
  /** Begins with the next server, because this one accepts connections but does not answer. */
  rotate(): void
}

export function route(servers: readonly Node[]): Route {
  let first = 0
  const unreachable = new Set<number>()
  const checked = new Set<number>()
  /** In the background, because a connection to a server that is off takes long to fail. */
  const checkAgain = async (index: number, server: Node): Promise<void> => {
    if (checked.has(index)) return
    checked.add(index)
    const isUnreachable = await readCredentials(server).then(
      () => false,
      (error: unknown) => error instanceof UnreachableError,
    )
    checked.delete(index)
    if (!isUnreachable) unreachable.delete(index)
  }
  /** Unreachable servers are tried only if there is no other. */
  const inOrder = (): number[] => {
    const all = servers.map((_server, at) => (first + at) % servers.length)
    const reachable = all.filter((index) => !unreachable.has(index))
    return reachable.length > 0 ? reachable : all
  }
  // Read when they are first needed, and kept in memory only.
  let credentials: Credentials | undefined
  const openOn = async (index: number, server: Node) => {
    try {
      credentials ??= await readCredentials(server)
      return { index, credentials, stream: await server.connect('127.0.0.1', credentials.port) }
    } catch (error) {
      if (error instanceof UnreachableError) unreachable.add(index)
      throw new KubeUnreachableError(`${server.name}: ${messageOf(error)}`)
    }
  }
  return {
    async open() {
      for (const [index, server] of servers.entries()) if (unreachable.has(index)) void checkAgain(index, server)
      const attempts: ReturnType<typeof openOn>[] = []
      for (const index of inOrder()) {
        const server = servers[index]
        if (!server) continue
        attempts.push(openOn(index, server))
        if (await hasOpenedSoon(attempts)) break
      }
      const { index, ...opened } = await Promise.any(attempts).catch(({ errors }: AggregateError) => {
        const why = errors.map(messageOf).join('; ')
        throw new KubeUnreachableError(`the Kubernetes API does not answer on any server (${why})`)
      })
      first = index
      for (const attempt of attempts) attempt.then((one) => one.index === index || one.stream.destroy()).catch(() => {})
      return opened
    },
    rotate() {
      first = (first + 1) % Math.max(servers.length, 1)
    },
  }
}

/** Then the next server is tried as well: a connection to one that is off takes ten seconds to fail. */
const nextServerAfterMs = 1_500

/** Resolves when one of the attempts has succeeded, when the last has failed, or after a short time. */
function hasOpenedSoon(attempts: readonly Promise<unknown>[]): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>()
  const timer = setTimeout(resolve, nextServerAfterMs, false)
  for (const attempt of attempts)
    attempt.then(
      () => resolve(true),
      () => attempt === attempts.at(-1) && resolve(false),
    )
  return promise.finally(() => clearTimeout(timer))
}

async function readCredentials(server: Node): Promise<Credentials> {
  const file = await readFile(server, kubeconfigPath)
  if (!file) throw new KubeUnreachableError(`${kubeconfigPath} does not exist`, { host: server.name })
  const { KubeConfig } = await import('@kubernetes/client-node')
  const config = new KubeConfig()
  try {
    config.loadFromString(Buffer.from(file.bytes).toString('utf8'))
  } catch {
    // The parser's own message quotes the lines around the mistake, and may contain the private key.
    throw new KubeUnreachableError(`${kubeconfigPath} is not a valid kubeconfig`, { host: server.name })
  }
  const cluster = config.getCurrentCluster()
  const user = config.getCurrentUser()
  if (!cluster?.caData || !user?.certData || !user.keyData)
    throw new KubeUnreachableError(`${kubeconfigPath} lacks a client certificate or a certificate authority`, {
      host: server.name,
    })
  return {
    ca: Buffer.from(cluster.caData, 'base64'),
    cert: Buffer.from(user.certData, 'base64'),
    key: Buffer.from(user.keyData, 'base64'),
    port: Number(URL.parse(cluster.server)?.port || 443),
  }
}

const mostBytes = 32 * 1024 ** 2
const mostAnswerValues = 1_000_000

/** Ends an answer that is larger than that of any real cluster. The next call then asks another server. */
class LimitedAnswer extends DecoratorHandler {
  private readonly handler: Dispatcher.DispatchHandler
  private bytes = 0
  private values = 0

  constructor(handler: Dispatcher.DispatchHandler) {
    super(handler)
    this.handler = handler
  }

  onResponseData(controller: Dispatcher.DispatchController, chunk: Buffer): void {
    this.bytes += chunk.length
    this.values += countValues(chunk)
    if (this.bytes > mostBytes || this.values > mostAnswerValues)
      throw new LargeAnswerError(
        `the Kubernetes API sent more than ${mostBytes} bytes or ${mostAnswerValues} values in one answer`,
      )
    this.handler.onResponseData?.(controller, chunk)
  }
}

/** HTTP connections to the API through SSH. No port is opened on this machine, and the nodes need no open port but SSH. */
export function tunnel(servers: readonly Node[]): { dispatcher: Dispatcher; rotate(): void; close(): Promise<void> } {
  const { open, rotate } = route(servers)
  const newPool = () =>
    new Agent({
      // Each watch keeps a connection, and four kinds are watched at once.
      connections: 8,
      headersTimeout: 10_000,
      bodyTimeout: 20_000,
      connect: (options, callback) => {
        open().then(
          ({ stream, credentials: { ca, cert, key } }) => {
            // Each request has a time limit of its own.
            const connect = buildConnector({ ca, cert, key, allowH2: false, timeout: 0 })
            connect({ ...options, httpSocket: stream as Socket }, callback)
          },
          (error: Error) => callback(error, null),
        )
      },
    })
  let pool = newPool()
  const pools = new Set([pool])
  return {
    dispatcher: pool.compose(() => (options, handler) => pool.dispatch(options, new LimitedAnswer(handler))),
    // The open connections lead to the server that has failed. Their requests may end, and no new request uses them.
    rotate() {
      // A call that fails because the client was closed must not open it again.
      if (pool.destroyed) return
      rotate()
      const former = pool
      former.close(() => pools.delete(former))
      pool = newPool()
      pools.add(pool)
    },
    close: async () => void (await Promise.all([...pools].map((one) => one.destroy()))),
  }
}
