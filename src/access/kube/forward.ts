import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { stringify } from 'yaml'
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
  await using forward = await listen(api)
  const file = join(folder.path, 'config')
  await writeFile(file, kubeconfig(forward.port, credentials), { mode: 0o600, flag: 'wx' })
  return await work(file)
}

/** A port on 127.0.0.1, chosen by the kernel. */
async function listen(api: Route): Promise<AsyncDisposable & { port: number }> {
  const open = new Set<Socket>()
  const server = createServer((socket) => {
    open.add(socket)
    socket.once('close', () => open.delete(socket))
    // If no server answers, the client sees a closed connection.
    carry(api, socket).catch(() => socket.destroy())
  })
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject)
    server.listen(0, '127.0.0.1', resolve)
  })
  return {
    port: (server.address() as AddressInfo).port,
    async [Symbol.asyncDispose]() {
      const closed = new Promise((resolve) => server.close(resolve))
      for (const socket of open) socket.destroy()
      await closed
    },
  }
}

async function carry(api: Route, socket: Socket): Promise<void> {
  socket.on('error', () => {})
  const { stream } = await api.open()
  await Promise.all([pipeline(socket, stream), pipeline(stream, socket)])
}

function kubeconfig(port: number, { ca, cert, key }: Credentials): string {
  const name = 'cni-migrate'
  return stringify({
    apiVersion: 'v1',
    kind: 'Config',
    clusters: [
      {
        name,
        cluster: { server: `https://127.0.0.1:${port}`, 'certificate-authority-data': ca.toString('base64') },
      },
    ],
    users: [
      {
        name,
        user: { 'client-certificate-data': cert.toString('base64'), 'client-key-data': key.toString('base64') },
      },
    ],
    contexts: [{ name, context: { cluster: name, user: name } }],
    'current-context': name,
  })
}
