/** A virtual address for the API, which kube-vip or keepalived puts on one of the servers. */
import type { Finding } from '../../engine/model.ts'
import type { Facts } from '../facts/facts.ts'
import { clusterDevice } from '../host/cluster-device.ts'
import { about } from '../steps/finding.ts'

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
  return Object.values(facts.nodes)
    .filter(({ unit }) => unit.role === 'server')
    .flatMap(({ name: holder, network }) =>
      (network.links.find(({ name }) => name === clusterDevice(facts, holder)?.name)?.addresses ?? []).flatMap(
        (one) => {
          const [address = '', bits] = one.split('/')
          const isVirtual =
            !address.includes(':') && !others.includes(address) && (bits === '32' || told.includes(address))
          return isVirtual ? [{ address, holder }] : []
        },
      ),
    )
}

const check = about('api-virtual-address', "the API's virtual address keeps working")

/** @param restarts ids of the steps that restart K3s on the servers */
export function virtualAddressMoves(facts: Facts, restarts: readonly string[]): Finding[] {
  const isAlone = Object.values(facts.nodes).filter(({ unit }) => unit.role === 'server').length === 1
  return virtualApiAddresses(facts).map(({ address, holder }) =>
    restarts.length === 0
      ? check.fine(`${address} stays on ${holder}: K3s does not restart. The run tests that address after every stage`)
      : check.warns(
          `${address} is on ${holder}. It ${isAlone ? 'does not answer' : 'may move to another server'} while K3s restarts there, in ${restarts.join(' and ')}. The run tests that address after every stage`,
          'expect open connections to that address, such as those of kubectl, to break when K3s restarts',
        ),
  )
}

/** Whether each one is still on exactly one server. Whether it answers is tried with the other traffic paths. */
export function virtualAddressKept(before: Facts, now: Facts): Finding[] {
  return [...new Set(virtualApiAddresses(before).map(({ address }) => address))].map((address) => {
    const holders = Object.values(now.nodes)
      .filter(({ network }) =>
        network.links.some(({ addresses }) => addresses.some((one) => one.startsWith(`${address}/`))),
      )
      .map(({ name }) => name)
    return holders.length === 1
      ? check.fine(`${address} is on ${holders[0]}`)
      : check.blocks(`${address} is on ${holders.join(' and ') || 'no node'}`, 'read the log of kube-vip or keepalived')
  })
}
