import type { Finding } from '../../engine/model.ts'
import type { Inventory } from '../../inventory/schema.ts'
import type { Facts } from '../../model/facts/facts.ts'
import { about, type Check, firstFew, onEachNode } from '../../model/steps/finding.ts'
import { backendOf, ipv6PodRange } from '../flannel/network.ts'
import { clusterDevice } from '../host/cluster-device.ts'
import { isNamed } from './devices.ts'
import { ciliumOverheadBytes } from './like-flannel.ts'

/** Cilium gives its own devices this MTU, and the kernel takes IPv6 off a device with less. Only pods' routes get the overhead less. */
const leastBytes = 1280

export function mtuFits(facts: Facts, inventory: Inventory): Finding[] {
  return [...devicesFound(facts, inventory), mtuInRange(facts, inventory)]
}

export const deviceKnown: Check = about('cilium-device', 'the network interface for Cilium is known')

function devicesFound(facts: Facts, { cilium: { devices } }: Inventory): Finding[] {
  return onEachNode(facts, 'network', deviceKnown, (network, here, { name, address }) => {
    const device = clusterDevice(facts, name)
    if (devices === undefined)
      return device === null
        ? here.blocks(
            `no network interface has the node's address ${address}`,
            'set cilium.devices and cilium.mtu in the inventory',
          )
        : here.fine(device.name)
    return network.links.some((link) => isNamed(link.name, devices))
      ? here.fine(devices.join(', '))
      : here.blocks(
          `the node has no network interface named ${devices.join(' or ')}`,
          'correct cilium.devices in the inventory',
        )
  })
}

export const mtuRight: Check = about('cilium-mtu', "Cilium's MTU fits the network between the nodes")

function mtuInRange(facts: Facts, { cilium }: Inventory): Finding {
  const mtus = Object.keys(facts.nodes).flatMap((name) => {
    const device = clusterDevice(facts, name)
    return device === null ? [] : [{ name, mtu: device.mtu }]
  })
  if (mtus.length === 0 && cilium.mtu === undefined)
    return mtuRight.unknown('the network interfaces between the nodes are not known', 'set cilium.mtu in the inventory')
  const all = firstFew(mtus.toSorted((a, b) => a.mtu - b.mtu).map(({ name, mtu }) => `${name} ${mtu}`))
  const least = Math.min(...mtus.map(({ mtu }) => mtu))
  const mtu = cilium.mtu ?? least
  if (mtu > least && least >= leastBytes)
    return mtuRight.blocks(
      `cilium.mtu is ${mtu}, larger than the MTU of a node's network interface (${all})`,
      `set cilium.mtu to ${least} or less in the inventory`,
    )
  if (least < leastBytes)
    return mtuRight.blocks(
      `a node's network interface has an MTU below ${leastBytes} (${all}). The move was never tested with an MTU that low`,
      `raise the MTU to ${leastBytes} or more where the interface is configured, and restart K3s there`,
    )
  const backend = backendOf(facts)
  const ofPods = mtu - ciliumOverheadBytes[backend]
  if (ipv6PodRange(facts) && ofPods < leastBytes)
    return mtuRight.blocks(
      `pods would get an MTU of ${ofPods} (${all}), and IPv6 needs ${leastBytes}`,
      least - ciliumOverheadBytes[backend] < leastBytes
        ? "raise the MTU of the nodes' interfaces, or stay with flannel"
        : `set cilium.mtu in the inventory to ${leastBytes + ciliumOverheadBytes[backend]} or more`,
    )
  return new Set(mtus.map((one) => one.mtu)).size > 1
    ? mtuRight.warns(
        `the nodes' network interfaces have different MTUs (${all}). Cilium will use ${mtu}`,
        'if the nodes are in one network, give their interfaces the same MTU',
      )
    : mtuRight.fine(ofPods === mtu ? `${mtu}` : `${mtu}, and ${ofPods} for pods inside the tunnel`)
}
