import { once, setMaxListeners } from 'node:events'
import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { addAbortSignal } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type { Node } from '../ssh/node.ts'
import { type Credentials, type Route, route } from './tunnel.ts'

/**
 * Lets a program on this machine, such as helm, use the API. While `work` runs, a local port leads to the API of a server that
 * answers, and a kubeconfig that only this user can read names the port. Other users may find the port, but have no certificate.
 * @throws KubeUnreachableError when no server can be reached
 */
export async function withKubeconfig<T>(
  servers: readonly Node[],
  work: (kubeconfig: string) => Promise<T>,
): Promise<T> {
  const api = route(servers)
  // This fails early when no server answers.
  const { stream, credentials } = await api.open()
  stream.destroy()
  await using folder = await mkdtempDisposable(join(tmpdir(), 'migrate-kube-'))
  const over = new AbortController()
  setMaxListeners(0, over.signal)
  // If no server answers, the client sees a closed connection.
  await using forward = createServer((socket) => carry(api, socket, over.signal).catch(() => socket.destroy()))
  // The server closes only when its connections have ended.
  using _connections = { [Symbol.dispose]: () => over.abort() }
  await once(forward.listen(0, '127.0.0.1'), 'listening')
  const file = join(folder.path, 'config')
  const text = await kubeconfig((forward.address() as AddressInfo).port, credentials)
  await writeFile(file, text, { mode: 0o600, flag: 'wx' })
  return await work(file)
}

async function carry(api: Route, socket: Socket, over: AbortSignal): Promise<void> {
  addAbortSignal(over, socket).on('error', () => {})
  const { stream } = await api.open()
  await Promise.all([pipeline(socket, stream), pipeline(stream, socket)])
}

async function kubeconfig(port: number, { ca, cert, key }: Credentials): Promise<string> {
  const { KubeConfig } = await import('@kubernetes/client-node')
  const [config, name] = [new KubeConfig(), 'cni-migrate']
  config.loadFromClusterAndUser(
    { name, server: `https://127.0.0.1:${port}`, caData: ca.toString('base64'), skipTLSVerify: false },
    { name, certData: cert.toString('base64'), keyData: key.toString('base64') },
  )
  return config.exportConfig()
}
