import ipaddr from 'ipaddr.js'
import { clusterDevice } from '../../cluster/host/cluster-device.ts'
import { isInCidr } from '../../model/facts/cidr.ts'
import type { Facts, NodeFacts } from '../../model/facts/facts.ts'
import { network, type PlannedNode } from '../layout.ts'

/** A node of the lab, and the one that it is a copy of. */
export interface Copy {
  node: PlannedNode
  original: NodeFacts
}

/** Addresses and devices of the cluster's nodes, as the lab's nodes have them. */
export interface Addresses {
  /** Of a range: one that contains nodes becomes the lab's. Others stay. */
  ofRange(cidr: string): string
  /** Of a text with addresses, ranges and device names in it, such as a firewall rule. */
  inText(text: string): string
}

const labNetwork = ipaddr.IPv4.networkAddressFromCIDR(`${network.gateway}/${network.prefixLength}`)
export const labRange = `${labNetwork}/${network.prefixLength}`
/** The uplink of every node of a lab. */
export const labDevice = 'eth0'

export function addressesOf(facts: Facts, copies: readonly Copy[]): Addresses {
  const internal = (name: string) => facts.kube.nodes.find((node) => node.name === name)?.internalIp ?? ''
  const known = new Map(copies.map(({ node, original }) => [internal(original.name), node.address]))
  const all = facts.kube.nodes.map(({ internalIp }) => internalIp).filter((address) => address !== '')
  const devices = new Set(copies.flatMap(({ original }) => clusterDevice(facts, original.name)?.name ?? []))

  const ofRange = (cidr: string): string => {
    const [address = '', length = '32'] = cidr.split('/')
    const copy = length === '32' ? known.get(address) : undefined
    if (copy !== undefined) return cidr.includes('/') ? `${copy}/32` : copy
    const hasNodes = all.some((node) => isInCidr(node, cidr)) && !isInCidr(labRange, cidr)
    // A range that also contains pods means more than the nodes.
    const hasPods = facts.kube.nodes.some(({ podCidr }) => isInCidr(podCidr, cidr))
    return hasNodes && !hasPods && length !== '32' ? labRange : cidr
  }
  return {
    ofRange,
    inText: (text) =>
      text
        .replaceAll(/\b\d{1,3}(?:\.\d{1,3}){3}(?:\/\d{1,2})?/g, (one) => ofRange(one))
        .replaceAll(/(?<=^| )(-[io] )(\S+)/g, (whole, option: string, name: string) =>
          devices.has(name) ? `${option}${labDevice}` : whole,
        ),
  }
}
