/** A virtual address for the API, which kube-vip or keepalived puts on one of the servers. */

import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about } from '../../model/steps/finding.ts'
import { clusterDevice, linkWith } from '../host/cluster-device.ts'
import { serversOf } from './flag-checks.ts'

/**
 * Further IPv4 addresses on the interface between the servers that no Service has. kube-vip's is a /32; another one counts if
 * K3s is told of it, as `tls-san` or as the server to join.
 */
export function virtualApiAddresses(facts: Facts): { address: string; holder: string }[] {
  const { nodes, services } = facts.kube
  const told = nodes.flatMap(({ annotations }) =>
    [
      ...`${annotations['k3s.io/node-args']}${annotations['k3s.io/node-env']}`.matchAll(
        /(?:tls-san|-server|K3S_URL)"[,:]"([^"]*)/g,
      ),
    ].flatMap(([, value = '']) => value.split(/[^\d.]+/)),
  )
  const others = [...nodes.map(({ internalIp }) => internalIp), ...services.flatMap(({ addresses = [] }) => addresses)]
  return serversOf(facts).flatMap(({ name: holder, network }) =>
    (network.links.find(({ name }) => name === clusterDevice(facts, holder)?.name)?.addresses ?? []).flatMap((one) => {
      const [address = '', bits] = one.split('/')
      const isVirtual = !address.includes(':') && !others.includes(address) && (bits === '32' || told.includes(address))
      return isVirtual ? [{ address, holder }] : []
    }),
  )
}

/** The servers that have each virtual address. */
const virtualHolders = (facts: Facts) => [...Map.groupBy(virtualApiAddresses(facts), ({ address }) => address)]

export const virtualKept = about('api-virtual-address', "the API's virtual address keeps working")

/** kube-vip can leave the address on its former leader (kube-vip#1385). With BGP, every server has it on purpose. */
export const virtualAddressShared = (facts: Facts): Finding[] =>
  virtualHolders(facts)
    .filter(([, holders]) => holders.length > 1)
    .map(([address, holders]) =>
      virtualKept.warns(
        `${holders.map(({ holder }) => holder).join(' and ')} have the address ${address} at the same time. Clients may stay with a server whose K3s restarts`,
        `unless you announce that address with BGP, find the leader in the log of kube-vip or keepalived, and delete the address on the other servers with ip address del`,
      ),
    )

/** Whether each one is still on a server, and on no more servers than before. Whether it answers is tried with the other traffic paths. */
export function virtualAddressKept(before: Facts, now: Facts): Finding[] {
  return virtualHolders(before).map(([address, former]) => {
    const holders = Object.values(now.nodes).flatMap((node) => (linkWith(node, address) ? node.name : []))
    const where = `${address} is on ${holders.join(' and ') || 'no node'}`
    if (holders.length === 1) return virtualKept.fine(where)
    const level = holders.length > 0 && holders.length <= former.length ? 'warns' : 'blocks'
    return virtualKept[level](where, 'read the log of kube-vip or keepalived')
  })
}
