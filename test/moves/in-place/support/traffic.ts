/** Connections and datagrams between pods, nodes and the machine outside, and the Services that they use. */
import { randomUUID } from 'node:crypto'
import type { Cluster } from './cluster.ts'
import { clusterRange } from './node.ts'
import type { Pod } from './pods.ts'

/** For what must arrive. Only a failure takes that long. */
const patienceMs = 15_000

const explained = (what: string) => (error: Error) => {
  throw new Error(`${what}: ${error.message}`)
}

/** Opens a TCP connection that `to` must answer, at its own address unless another is given. */
export async function open(from, to, address = to.address, port = 8080) {
  const [client, server] = await Promise.all([from.peer(), to.peer()])
  const id = randomUUID()
  const way = `${from.name} to ${to.name} at ${address}:${port}`
  const { name, sees } = await client.call('open', id, address, port, patienceMs).catch(explained(way))
  if (name !== to.name) throw new Error(`${way}: ${name} has answered`)
  return {
    sees,
    /** The server speaks first: a network that does not know the connection takes that for a new one. */
    async use() {
      await server.call('speak', id, patienceMs).catch(explained(`the server of ${way}`))
      await client.call('speak', id, patienceMs).catch(explained(`the client of ${way}`))
    },
  }
}

/** Policies forbid port 9090. kube-router refuses a connection to it, and Cilium drops it: so this tells who carries a path. */
export async function carrier(from, to): Promise<string> {
  await open(from, to)
  const client = await from.peer()
  return client.call('open', randomUUID(), to.address, 9090, 500).then(
    () => 'nobody enforces the policy',
    ({ message }) => (message.includes('ECONNREFUSED') ? 'flannel' : message.includes('aborted') ? 'cilium' : message),
  )
}

/** Sends datagrams of one size, until `to` sends one back. */
export async function echo(from, to, bytes: number, address = to.address, port = 8080) {
  const [client] = await Promise.all([from.peer(), to.peer()])
  const way = `${bytes} bytes from ${from.name} to ${to.name} at ${address}:${port}`
  return client.call('datagram', address, port, bytes, patienceMs).catch(explained(way))
}

export const service = { address: '10.43.0.80', port: 80, nodePort: 30080, localNodePort: 30081 }

/**
 * Rules as kube-proxy writes them: a ClusterIP, a NodePort, and a NodePort with `externalTrafficPolicy: Local`.
 * They lead to `backend`.
 */
export function proxy(cluster: Cluster, backend: Pod) {
  const translate = `-j DNAT --to-destination ${backend.address}:8080`
  const mark = '-j MARK --or-mark 0x4000'
  return cluster.onAll((node) => {
    const rules = ['tcp', 'udp'].flatMap((protocol) => {
      const to = (port: number) => `-A KUBE-SERVICES -p ${protocol} --dport ${port} -m addrtype --dst-type LOCAL`
      return [
        `-A KUBE-SERVICES -p ${protocol} -d ${service.address} --dport ${service.port} ${translate}`,
        `${to(service.nodePort)} ${mark}`,
        `${to(service.nodePort)} ${translate}`,
        `${to(service.localNodePort)} ${node === backend.node ? '' : `-s ${clusterRange}`} ${translate}`,
      ]
    })
    const table = [
      '*nat',
      ':KUBE-SERVICES -',
      ':KUBE-POSTROUTING -',
      '-A PREROUTING -j KUBE-SERVICES',
      '-I POSTROUTING -j KUBE-POSTROUTING',
      '-A KUBE-POSTROUTING -m mark ! --mark 0x4000/0x4000 -j RETURN',
      '-A KUBE-POSTROUTING -j MARK --xor-mark 0x4000',
      '-A KUBE-POSTROUTING -j MASQUERADE --random-fully',
      ...rules,
      'COMMIT',
      '',
    ]
    return node.sh('iptables-restore --noflush', table.join('\n'))
  })
}

/** Tells the agents of the Service. They give new connections to `second`, so one that reaches `first` was handed over. */
export const balance = (cluster: Cluster, first: Pod, second: Pod) =>
  cluster.onAll((node) =>
    node.agent.call('balance', [
      `${service.address}:${service.port}`,
      `${first.address}:8080`,
      `${second.address}:8080`,
    ]),
  )
