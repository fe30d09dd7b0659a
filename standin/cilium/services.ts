/** Cilium balances the packets of pods to a ClusterIP, whether kube-proxy is there or not. Pure. */
import { be16, type Entry, ip, protocols, u16, u32 } from './maps.ts'

/** Backends are `ADDRESS:PORT`. Those that are terminating keep their connections, and get no new ones. */
export interface Frontend {
  clusterIp: string
  port: number
  protocol: string
  endpoints: readonly string[]
  terminating?: readonly string[]
}

/** @param numberOf gives the same number for the same name, also after a restart: connections remember them */
export const serviceEntries = (frontends: readonly Frontend[], numberOf: (name: string) => number): Entry[] =>
  frontends.flatMap(({ clusterIp, port, protocol, endpoints, terminating = [] }): Entry[] => {
    const number = protocols[protocol.toUpperCase()] ?? 0
    const id = be16(numberOf(`service ${clusterIp}:${port}/${number}`))
    const slot = (at: number, backend: number, count: number): Entry => [
      'lb4_services',
      ip(clusterIp) + be16(port) + u16(at) + u32(number),
      u32(backend) + u16(count) + id,
    ]
    const backends = [...endpoints, ...terminating].flatMap((end, at): Entry[] => {
      const [address = '', target] = end.split(':')
      const backend = numberOf(`backend ${end}/${number}`)
      return [
        ['lb4_backends', u32(backend), ip(address) + be16(Number(target)) + u16(number)],
        slot(at + 1, backend, 0),
      ]
    })
    return [
      ...backends,
      ['lb4_reverse_nat', id, ip(clusterIp) + be16(port) + u16(number)],
      slot(0, 0, endpoints.length),
    ]
  })
